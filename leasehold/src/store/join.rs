//! `join_all` and `try_join_all`, with one copy of the code that polls the futures.
//!
//! The functions of `futures_util` are compiled again for each type of future and of output. These
//! erase both types: each future is boxed, and writes its output to its own cell. They use
//! loops, because an iterator's adapters would also be compiled for each type.

use futures_util::future::{self, BoxFuture};

use crate::error::Result;

/// Runs `futures` concurrently, and returns their outputs in order.
pub(crate) async fn join_all<F>(futures: Vec<F>) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send,
{
    let mut cells = empty_cells(futures.len());
    let mut erased: Vec<BoxFuture<'_, ()>> = vec![];
    for (future, cell) in futures.into_iter().zip(&mut cells) {
        erased.push(Box::pin(async move { *cell = Some(future.await) }));
    }
    future::join_all(erased).await;
    outputs(cells)
}

/// Like [`join_all`], but drops the other futures after an error.
pub(crate) async fn try_join_all<T, F>(futures: Vec<F>) -> Result<Vec<T>>
where
    T: Send,
    F: Future<Output = Result<T>> + Send,
{
    let mut cells = empty_cells(futures.len());
    let mut erased: Vec<BoxFuture<'_, Result<()>>> = vec![];
    for (future, cell) in futures.into_iter().zip(&mut cells) {
        erased.push(Box::pin(async move {
            *cell = Some(future.await?);
            Ok(())
        }));
    }
    future::try_join_all(erased).await?;
    Ok(outputs(cells))
}

fn empty_cells<T>(count: usize) -> Vec<Option<T>> {
    let mut cells = Vec::with_capacity(count);
    for _ in 0..count {
        cells.push(None);
    }
    cells
}

fn outputs<T>(cells: Vec<Option<T>>) -> Vec<T> {
    let mut outputs = Vec::with_capacity(cells.len());
    for cell in cells {
        outputs.push(cell.expect("every future has completed"));
    }
    outputs
}
