//! Renders the picture in the README. To update it, run this test and copy `target/tmp/top.svg` to
//! `docs/`.

use std::path::Path;

use vt100::{Cell, Color, Screen};

use super::{COLUMNS, DOWN, ONCE, Seed, Top};
use crate::support::Fixture;

const ROWS: u16 = 17;
/// The size of a cell and of the margin, in pixels.
const WIDTH: u16 = 9;
const HEIGHT: u16 = 21;
const MARGIN: u16 = 14;
const BACKGROUND: &str = "#161b22";
const FOREGROUND: &str = "#d7dde5";

#[test]
fn the_picture_shows_the_real_screen() {
    let fixture = Fixture::redis();
    seed_demo(&Seed(&fixture));
    let mut top = Top::start_after(&fixture, &format!("stty rows {ROWS}"), ONCE);
    top.wait_for("updated");
    top.wait_for("11 locks");
    top.press(&DOWN.repeat(2));
    top.wait_for_selection("lock:deploy:production");
    let screen = top.wait_until(|screen| screen.cell(6, COLUMNS - 1).unwrap().inverse());
    let svg = svg(&screen);
    assert!(svg.contains(">lock:deploy:production</text>"), "{svg}");
    std::fs::write(Path::new(env!("CARGO_TARGET_TMPDIR")).join("top.svg"), svg).unwrap();
}

fn seed_demo(seed: &Seed<'_>) {
    let web1 = seed.client("web1", 4172, "checkout");
    let web2 = seed.client("web2", 3958, "checkout");
    let web3 = seed.client("web3", 4410, "catalog");
    let worker1 = seed.client("worker1", 912, "transcoder");
    let worker2 = seed.client("worker2", 877, "transcoder");
    let ci = seed.client("ci1", 20_331, "release 4.12.0");
    let backup = seed.client("db1", 7719, "nightly backup");
    let migration = seed.client("db2", 15_804, "add order index");
    let scheduler = seed.client("cron1", 1288, "scheduler");
    for (hold, seconds) in [
        (&web1, 3),
        (&web2, 8),
        (&worker1, 95),
        (&ci, 388),
        (&backup, 1_050),
        (&migration, 11_400),
        (&scheduler, 890),
    ] {
        seed.age(hold, seconds);
    }
    seed.mutex("lock:backup", &backup, 6_150);
    for reader in [&web3, &web1, &web2] {
        seed.reader("lock:catalog", reader, 28);
    }
    seed.mutex("lock:deploy:production", &ci, 512);
    seed.waiter("lock:deploy:production", &worker1);
    seed.waiter("lock:deploy:production", &worker2);
    seed.mutex("lock:leader:scheduler", &scheduler, 24);
    seed.mutex("lock:migration", &migration, 0);
    seed.mutex("lock:order:10482", &web1, 29);
    seed.mutex("lock:order:10497", &web2, 22);
    seed.mutex("lock:order:10503", &web1, 30);
    seed.mutex("lock:report:daily", &scheduler, 2_710);
    seed.mutex("lock:stock:sku-7731", &web2, 26);
    for waiter in [&web1, &web3, &worker1, &worker2, &scheduler] {
        seed.waiter("lock:stock:sku-7731", waiter);
    }
    seed.permit("semaphore:transcode", &worker1, 95);
    seed.permit("semaphore:transcode", &worker2, 110);
}

fn svg(screen: &Screen) -> String {
    let (width, height) = (COLUMNS * WIDTH + 2 * MARGIN, ROWS * HEIGHT + 2 * MARGIN);
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {width} {height}' width='{width}' \
         font-family='ui-monospace, Menlo, Consolas, DejaVu Sans Mono, monospace' font-size='15'>\n\
         <title>leasehold top</title>\n\
         <rect width='{width}' height='{height}' rx='8' fill='{BACKGROUND}'/>\n"
    );
    for row in 0..ROWS {
        let cells: Vec<_> = (0..COLUMNS)
            .map(|x| (x, screen.cell(row, x).unwrap()))
            .collect();
        let y = MARGIN + row * HEIGHT;
        let runs = cells.chunk_by(|(_, a), (_, b)| a.inverse() == b.inverse());
        for run in runs.filter(|run| run[0].1.inverse()) {
            let (x, width) = (MARGIN + run[0].0 * WIDTH, run.len() * usize::from(WIDTH));
            let size = format!("width='{width}' height='{HEIGHT}'");
            svg += &format!("<rect x='{x}' y='{y}' {size} fill='{FOREGROUND}'/>\n");
        }
        // Each word has its own position, so that the columns align in any font.
        let words = cells.chunk_by(|(_, a), (_, b)| style(a).is_some() && style(a) == style(b));
        for word in words {
            let Some(style) = style(word[0].1) else {
                continue;
            };
            let text: String = word.iter().map(|(_, cell)| cell.contents()).collect();
            let text = text.replace('&', "&amp;").replace('<', "&lt;");
            let (x, y) = (MARGIN + word[0].0 * WIDTH, y + 16);
            svg += &format!("<text x='{x}' y='{y}' {style}>{text}</text>\n");
        }
    }
    svg + "</svg>\n"
}

/// Returns the SVG attributes of a cell, or `None` if it is blank.
fn style(cell: &Cell) -> Option<String> {
    let fill = match cell.fgcolor() {
        _ if cell.contents().trim().is_empty() => return None,
        _ if cell.inverse() => BACKGROUND,
        _ if cell.dim() => "#8b949e",
        Color::Idx(1) => "#ff7b72",
        Color::Idx(2) => "#56d364",
        Color::Idx(5) => "#d2a8ff",
        Color::Idx(6) => "#56d4dd",
        _ => FOREGROUND,
    };
    let weight = if cell.bold() {
        " font-weight='bold'"
    } else {
        ""
    };
    Some(format!("fill='{fill}'{weight}"))
}
