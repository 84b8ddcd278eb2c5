//! Charts as SVG, to be put into a page: lines (plotters) and bars.

use std::ops::Range;

use plotters::prelude::*;

use super::summary::{median, spread};

/// Width and height, in pixels; a page may scale them.
const SIZE: (u32, u32) = (900, 340);
/// The sides that a chart can tell apart.
pub(crate) const SIDES_MAX: usize = 8;
/// One colour a side.
const COLOURS: [RGBColor; SIDES_MAX] = [
    RGBColor(0x0b, 0x6e, 0x99),
    RGBColor(0xd9, 0x73, 0x0d),
    RGBColor(0x00, 0x9e, 0x73),
    RGBColor(0xcc, 0x79, 0xa7),
    RGBColor(0x56, 0xb4, 0xe9),
    RGBColor(0x69, 0x40, 0xa5),
    RGBColor(0xb5, 0xa6, 0x00),
    RGBColor(0x55, 0x55, 0x55),
];

/// Of what stands at the axes.
const FONT: (&str, i32) = ("sans-serif", 17);

/// Where bars begin, behind their names, and how long the longest is.
const BARS: (f64, f64) = (260.0, 480.0);
/// From one bar to the next.
const BAR_STEP: usize = 30;

/// Points from left to right.
pub(crate) type Line = Vec<(f64, f64)>;

/// Lines of one side.
pub(crate) struct Lines {
    /// What the side is called, as text of a page.
    pub name: String,
    /// A line a run.
    pub lines: Vec<Line>,
}

/// What a chart shows.
pub(crate) struct Axes<'a> {
    /// What the x axis counts, and how a place on it is told.
    pub x: (&'a str, fn(&f64) -> String),
    /// What the y axis counts.
    pub y: &'a str,
    /// Whether equal steps on the y axis are equal factors.
    pub logarithmic: bool,
}

/// Lines over each other, a colour for each side, below the names of the sides; `None` if there is nothing to show.
pub(crate) fn lines(axes: &Axes<'_>, sides: &[Lines]) -> Option<String> {
    let points = || sides.iter().flat_map(|side| side.lines.iter().flatten().copied());
    let most = |of: fn((f64, f64)) -> f64| points().map(of).fold(0.0, f64::max);
    let (right, top) = (most(|(x, _)| x), most(|(_, y)| y));
    if right <= 0.0 || top <= 0.0 {
        return None;
    }
    let least = points().map(|(_, y)| y).filter(|y| *y > 0.0).fold(top, f64::min);
    let mut svg = String::new();
    let drawn = if axes.logarithmic {
        draw(&mut svg, axes, sides, right, (least / 1.5..top * 1.5).log_scale())
    } else {
        draw(&mut svg, axes, sides, right, 0.0..top * 1.1)
    };
    let names = sides.iter().enumerate().map(|(side, Lines { name, .. })| {
        format!("<b style=\"color:{}\">&#9632;</b> {name} &emsp;", colour(side))
    });
    drawn.ok().map(|()| format!("<p>{}</p>\n{svg}", names.collect::<String>()))
}

/// A side's colour as a page writes it.
fn colour(side: usize) -> String {
    let RGBColor(red, green, blue) = COLOURS[side % COLOURS.len()];
    format!("rgb({red},{green},{blue})")
}

/// A number without zeros at its end.
pub(crate) fn short(value: &f64) -> String {
    format!("{value:.6}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

type Failed = Box<dyn std::error::Error>;

fn draw<Y>(
    svg: &mut String,
    axes: &Axes<'_>,
    sides: &[Lines],
    right: f64,
    y: Y,
) -> Result<(), Failed>
where
    Y: plotters::coord::ranged1d::AsRangedCoord<Value = f64>,
    Y::CoordDescType: plotters::coord::ranged1d::ValueFormatter<f64>,
{
    let root = SVGBackend::with_string(svg, SIZE).into_drawing_area();
    root.fill(&WHITE).map_err(|error| error.to_string())?;
    let mut chart = ChartBuilder::on(&root)
        .margin(12)
        .margin_right(32)
        .x_label_area_size(48)
        .y_label_area_size(72)
        .build_cartesian_2d(Range { start: 0.0, end: right }, y)
        .map_err(|error| error.to_string())?;
    // So many that each is a whole number.
    let x_labels = (0..=10).filter(|at| f64::from(*at) <= right).count();
    let mut mesh = chart.configure_mesh();
    mesh.label_style(FONT).axis_desc_style(FONT).max_light_lines(0).x_labels(x_labels);
    mesh.x_desc(axes.x.0).x_label_formatter(&axes.x.1).y_desc(axes.y).y_label_formatter(&short);
    mesh.draw().map_err(|error| error.to_string())?;
    for (side, colour) in sides.iter().zip(COLOURS) {
        for line in &side.lines {
            let points = line.iter().copied().filter(|(_, y)| *y > 0.0);
            let series = LineSeries::new(points, colour.stroke_width(2));
            chart.draw_series(series).map_err(|error| error.to_string())?;
        }
    }
    root.present().map_err(|error| error.to_string())?;
    Ok(())
}

/// One figure of all runs.
pub(crate) struct Bar {
    /// What it is of, as text of a page.
    pub name: String,
    /// Which side it belongs to, counted from 0.
    pub side: usize,
    /// Of each run.
    pub values: Vec<f64>,
}

/// A bar for each median, with a line from the least to the greatest value; `None` if there is nothing to show.
pub(crate) fn bars(bars: &[Bar]) -> Option<String> {
    let values = || bars.iter().flat_map(|bar| &bar.values).copied();
    values().next()?;
    let (left, width) = BARS;
    let top = values().fold(f64::MIN_POSITIVE, f64::max);
    let place = |value: f64| left + value / top * width;
    let mut drawn = String::new();
    let known = bars.iter().filter_map(|bar| Some((bar, median(&bar.values)?)));
    for (row, (bar, median)) in known.enumerate() {
        let y = row * BAR_STEP + BAR_STEP / 2;
        let least = place(bar.values.iter().copied().fold(top, f64::min));
        let most = place(bar.values.iter().copied().fold(0.0, f64::max));
        drawn += &format!(
            "<text x=\"{}\" y=\"{}\" text-anchor=\"end\">{}</text>\
             <rect x=\"{left}\" y=\"{}\" width=\"{:.1}\" height=\"20\" fill=\"{}\"/>\
             <path d=\"M{least:.1} {y}H{most:.1}\" stroke=\"#222\"/>\
             <text x=\"{:.1}\" y=\"{}\">{}</text>\n",
            left - 10.0,
            y + 5,
            bar.name,
            y - 10,
            place(median) - left,
            colour(bar.side),
            most + 10.0,
            y + 5,
            spread(&bar.values),
        );
    }
    let size = (SIZE.0, bars.len() * BAR_STEP);
    Some(format!(
        "<svg width=\"{}\" height=\"{}\" viewBox=\"0 0 {} {}\" font-size=\"14\" xmlns=\"http://www.w3.org/2000/svg\">\n{drawn}</svg>",
        size.0, size.1, size.0, size.1
    ))
}

#[cfg(test)]
mod tests {
    use super::{Bar, bars};

    #[test]
    fn the_longest_bar_is_the_greatest_median_and_tells_its_range() {
        let bar =
            |name: &str, values: &[f64]| Bar { name: name.into(), side: 0, values: values.into() };
        let svg =
            bars(&[bar("one", &[4.0]), bar("none", &[]), bar("two", &[1.0, 2.0, 3.0])]).unwrap();
        assert!(svg.contains("width=\"480.0\"") && svg.contains("width=\"240.0\""), "{svg}");
        assert!(svg.contains(">two<") && svg.contains(">2.00 (1.00-3.00)<"), "{svg}");
        assert!(!svg.contains(">none<"), "{svg}");
        assert!(bars(&[bar("none", &[])]).is_none());
        assert!(!bars(&[bar("idle", &[0.0])]).unwrap().contains("NaN"));
    }
}
