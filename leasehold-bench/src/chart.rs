//! Renders a grid of horizontal bar charts as SVG.

use std::fmt::Write;

use crate::figures::figure;

const PANELS_PER_ROW: usize = 3;
const LABEL_WIDTH: usize = 100;
const PANEL_WIDTH: usize = 240;
/// The length of the longest bar. The rest of the panel is for its value.
const BAR_LENGTH: f64 = 160.0;
const HEADER_HEIGHT: usize = 50;
const LINE_HEIGHT: usize = 20;

// The background is transparent, so every color must be readable on both white and black.
const TEXT_COLOR: &str = "#767d86";
const BAR_COLOR: &str = "#8c959f";
const HIGHLIGHT_COLOR: &str = "#2f81f7";

/// One bar chart, with a linear scale that starts at zero.
#[derive(Debug)]
pub(crate) struct Panel {
    pub(crate) title: &'static str,
    pub(crate) unit: &'static str,
    /// One value per label.
    pub(crate) values: Vec<f64>,
}

/// Returns the SVG source. The first label's bars are highlighted. Text is not XML-escaped.
pub(crate) fn render(title: &str, labels: &[&str], panels: &[Panel]) -> String {
    let row_height = HEADER_HEIGHT + (labels.len() + 1) * LINE_HEIGHT;
    let width = LABEL_WIDTH + PANELS_PER_ROW * PANEL_WIDTH;
    let height = panels.len().div_ceil(PANELS_PER_ROW) * row_height;
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' role='img'>\n<title>{title}</title>\n\
         <g font-family='sans-serif' font-size='13' fill='{TEXT_COLOR}'>\n"
    );
    for (index, panel) in panels.iter().enumerate() {
        let left = LABEL_WIDTH + index % PANELS_PER_ROW * PANEL_WIDTH;
        let top = index / PANELS_PER_ROW * row_height;
        text(
            &mut svg,
            left as f64,
            top + 20,
            " font-weight='bold'",
            panel.title,
        );
        text(&mut svg, left as f64, top + 38, "", panel.unit);
        let max = panel
            .values
            .iter()
            .copied()
            .fold(f64::MIN_POSITIVE, f64::max);
        for (line, (label, value)) in labels.iter().zip(&panel.values).enumerate() {
            let y = top + HEADER_HEIGHT + line * LINE_HEIGHT;
            if index % PANELS_PER_ROW == 0 {
                text(
                    &mut svg,
                    left as f64 - 8.0,
                    y + 12,
                    " text-anchor='end'",
                    label,
                );
            }
            let length = (value / max * BAR_LENGTH).max(1.0);
            let color = if line == 0 {
                HIGHLIGHT_COLOR
            } else {
                BAR_COLOR
            };
            let _ = writeln!(
                svg,
                "<rect x='{left}' y='{y}' width='{length:.1}' height='14' fill='{color}'/>"
            );
            text(
                &mut svg,
                left as f64 + length + 6.0,
                y + 12,
                "",
                &figure(*value),
            );
        }
    }
    svg + "</g>\n</svg>\n"
}

fn text(svg: &mut String, x: f64, y: usize, attributes: &str, content: &str) {
    let _ = writeln!(svg, "<text x='{x:.0}' y='{y}'{attributes}>{content}</text>");
}
