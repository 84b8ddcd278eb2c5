//! The screen.

use jangbu_cli::top::HELP;
use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style, Stylize};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Clear, Paragraph, Row, Table, TableState, Tabs};

use super::app::App;
use super::table::{Column, Sort};
use super::view::{Subject, View};

pub(super) fn draw(frame: &mut Frame<'_>, app: &App) {
    let [summary, tabs, table, foot] = Layout::vertical([
        Constraint::Length(1),
        Constraint::Length(1),
        Constraint::Min(1),
        Constraint::Length(1),
    ])
    .areas(frame.area());
    frame.render_widget(Line::from(format!("jangbu top   {}", app.summary())).bold(), summary);
    let titles =
        View::ALL.iter().enumerate().map(|(index, view)| format!("{} {}", index + 1, view.title()));
    let tabs_widget = Tabs::new(titles)
        .select(app.view.index())
        .highlight_style(Style::new().fg(Color::Cyan).add_modifier(Modifier::REVERSED));
    frame.render_widget(tabs_widget, tabs);
    draw_table(frame, app, table);
    frame.render_widget(self::foot(app), foot);
    if app.shows_help {
        draw_help(frame);
    }
}

fn title(column: Column, is_sorted_by: bool, sort: Sort) -> String {
    match (is_sorted_by, sort.is_descending) {
        (false, _) => column.title.to_owned(),
        (true, true) => format!("{}▼", column.title),
        (true, false) => format!("{}▲", column.title),
    }
}

fn aligned(text: String, column: Column) -> Text<'static> {
    let side = if column.is_number { Alignment::Right } else { Alignment::Left };
    Text::from(text).alignment(side)
}

fn draw_table(frame: &mut Frame<'_>, app: &App, area: Rect) {
    let (table, chosen) = app.shown();
    let titles: Vec<String> = table
        .columns
        .iter()
        .enumerate()
        .map(|(index, column)| title(*column, index == app.sort.column, app.sort))
        .collect();
    let mut widths: Vec<usize> = titles.iter().map(|title| title.chars().count()).collect();
    let rows: Vec<Vec<String>> = table.rows.iter().map(super::table::Row::texts).collect();
    for row in &rows {
        for (width, text) in widths.iter_mut().zip(row) {
            *width = text.chars().count().max(*width);
        }
    }
    let cells = |texts: Vec<String>| {
        Row::new(texts.into_iter().zip(table.columns).map(|(text, column)| aligned(text, *column)))
    };
    let widths =
        widths.iter().map(|width| Constraint::Length(u16::try_from(*width).unwrap_or(u16::MAX)));
    let header = cells(titles).style(Style::new().add_modifier(Modifier::BOLD));
    let widget = Table::new(rows.into_iter().map(cells), widths)
        .header(header)
        .column_spacing(2)
        .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED));
    let widget = match app.subject() {
        Subject::All(_) => widget,
        Subject::Topic(name) | Subject::Group(name) => widget.block(Block::new().title(name)),
    };
    let mut state = TableState::new().with_selected(chosen);
    frame.render_stateful_widget(widget, area, &mut state);
}

/// The last line: what went wrong, else what is being typed, else the keys.
fn foot(app: &App) -> Line<'_> {
    if let Some(failure) = &app.failure {
        return Line::from(format!("{failure}; showing the last data received")).fg(Color::Red);
    }
    let mut parts = Vec::new();
    if app.is_typing || !app.filter.is_empty() {
        let cursor = if app.is_typing { "_" } else { "" };
        parts.push(format!("filter: {}{cursor}", app.filter));
    }
    if app.is_paused {
        parts.push("paused".to_owned());
    }
    parts.push("tab view  enter open  s sort  r reverse  / filter  p pause  ? keys  q quit".into());
    Line::from(parts.join("   "))
}

fn draw_help(frame: &mut Frame<'_>) {
    let keys = HELP.split("\n\n").next().unwrap_or(HELP);
    let size = |length: usize| u16::try_from(length).unwrap_or(u16::MAX).saturating_add(2);
    let width = size(keys.lines().map(|line| line.chars().count()).max().unwrap_or(0));
    let all = frame.area();
    let area = all.centered(
        Constraint::Length(width.min(all.width)),
        Constraint::Length(size(keys.lines().count()).min(all.height)),
    );
    frame.render_widget(Clear, area);
    frame.render_widget(Paragraph::new(keys).block(Block::bordered()), area);
}
