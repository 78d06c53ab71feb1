//! Callers that race with the connection's task.

use shuttle::future::spawn;

use crate::echo::{Echo, MAX_IN_FLIGHT};
use crate::explore;
use crate::lanes::Priority;
use crate::queue::Wakeup;

const LAST: usize = usize::MAX;

/// Each canceled request frees a slot for the next one, either at once or with its reply.
#[test]
fn a_cancellation_tells_whether_its_request_is_written_and_misdirects_no_reply() {
    explore("a_cancellation_tells", async || {
        let echo = Echo::new();
        let task = spawn(echo.clone().task(LAST));
        let callers = [10, 20, 30].map(|request| {
            let echo = echo.clone();
            spawn(async move {
                let was_queued = echo.queue.cancel(echo.submit(request));
                echo.round_trip(request + 1).await;
                assert_eq!(echo.written.lock().contains(&request), !was_queued);
            })
        });
        for caller in callers {
            caller.await.unwrap();
        }
        echo.submit(LAST);
        task.await.unwrap();
    });
}

#[test]
fn a_backlog_is_written_without_another_submission() {
    explore("a_backlog_is_written", async || {
        let echo = Echo::new();
        for request in 0..MAX_IN_FLIGHT {
            echo.queue.push_detached(request, Priority::Normal);
        }
        let task = spawn(echo.clone().task(LAST));
        echo.round_trip(MAX_IN_FLIGHT).await;
        assert!(echo.written.lock().iter().copied().eq(0..=MAX_IN_FLIGHT));
        echo.submit(LAST);
        task.await.unwrap();
    });
}

#[test]
fn the_end_of_the_connection_wakes_every_caller() {
    explore("the_end_of_the_connection", async || {
        let echo = Echo::new();
        let task = spawn(echo.clone().task(LAST));
        let callers = [1, LAST, 2].map(|request| {
            let echo = echo.clone();
            spawn(async move {
                let ticket = echo.submit(request);
                if let Some(reply) = echo.receive(ticket).await {
                    assert_eq!(reply, request);
                } else {
                    let was_queued = echo.queue.cancel(ticket);
                    assert_eq!(echo.written.lock().contains(&request), !was_queued);
                }
            })
        });
        for caller in callers {
            caller.await.unwrap();
        }
        task.await.unwrap();
    });
}

#[test]
fn a_hand_off_is_written_whether_or_not_another_request_wakes_the_task() {
    explore("a_hand_off_is_written", async || {
        let echo = Echo::new();
        let task = spawn(echo.clone().task(LAST));
        let other = echo.clone();
        let other = spawn(async move { other.round_trip(1).await });
        let ticket = echo.queue.push(2, Priority::High, Wakeup::Never);
        echo.queue.wake_task_later();
        assert_eq!(echo.receive(ticket).await, Some(2));
        other.await.unwrap();
        echo.submit(LAST);
        task.await.unwrap();
    });
}
