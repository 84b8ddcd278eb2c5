//! A workbook gives the records of the same table as CSV.
//!
//! The files in `samples/` hold one table, written by the Python library that each is named after.

use std::io::{Cursor, Write};

use proptest::prelude::{ProptestConfig, any, prop, prop_assert, proptest};
use zip::write::SimpleFileOptions;

use crate::read::csv_rows::{self, tests::records};
use crate::read::input::{Options, Text};

/// Style 1 is a date, 2 a date and time, 3 a time, 4 a duration and 5 a postal code.
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/></numFmts>
    <cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="22"/><xf numFmtId="21"/>
    <xf numFmtId="46"/><xf numFmtId="164"/></cellXfs></styleSheet>"#;

const OFFICE: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

fn zipped(members: &[(String, String)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in members {
        archive.start_file(name, SimpleFileOptions::default()).unwrap();
        archive.write_all(content.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Each sheet is its name, its state and the XML of its rows.
fn xlsx(sheets: &[(&str, &str, &str)]) -> Vec<u8> {
    let link = |id: &str, kind: &str, to: &str| {
        format!(r#"<Relationship Id="{id}" Type="{OFFICE}/{kind}" Target="{to}"/>"#)
    };
    let (mut members, mut list, mut links) = (Vec::new(), String::new(), String::new());
    for (name, state, rows) in sheets {
        list += &format!(r#"<sheet name="{name}" state="{state}" r:id="{name}"/>"#);
        links += &link(name, "worksheet", &format!("worksheets/{name}.xml"));
        let sheet = format!("<worksheet><sheetData>{rows}</sheetData></worksheet>");
        members.push((format!("xl/worksheets/{name}.xml"), sheet));
    }
    links += &link("styles", "styles", "styles.xml");
    let root = link("root", "officeDocument", "xl/workbook.xml");
    let book = format!(r#"<workbook xmlns:r="{OFFICE}"><sheets>{list}</sheets></workbook>"#);
    let parts = [
        ("_rels/.rels", format!("<Relationships>{root}</Relationships>")),
        ("xl/_rels/workbook.xml.rels", format!("<Relationships>{links}</Relationships>")),
        ("xl/workbook.xml", book),
        ("xl/styles.xml", STYLES.to_owned()),
    ];
    members.extend(parts.map(|(name, content)| (name.to_owned(), content)));
    zipped(&members)
}

fn ods(rows: &str) -> Vec<u8> {
    let parts = [
        ("mimetype", "application/vnd.oasis.opendocument.spreadsheet".to_owned()),
        ("META-INF/manifest.xml", "<manifest:manifest/>".to_owned()),
        ("content.xml", format!(r#"<table:table table:name="a">{rows}</table:table>"#)),
    ];
    zipped(&parts.map(|(name, content)| (name.to_owned(), content)))
}

/// A row of text cells, in which an empty text leaves the cell empty.
fn row(number: u32, cells: &[&str]) -> String {
    let cell = |text: &&str| format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#);
    format!(r#"<row r="{number}">{}</row>"#, cells.iter().map(cell).collect::<String>())
}

fn read(book: &[u8], flags: &[&str]) -> Result<Vec<String>, String> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(book).unwrap();
    records(super::open(file, &Options::for_test(flags)))
}

fn read_sheet(rows: &str, flags: &[&str]) -> Result<Vec<String>, String> {
    read(&xlsx(&[("a", "visible", rows)]), flags)
}

#[test]
fn every_kind_of_workbook_gives_the_records_of_the_csv() {
    let csv = "id,city,price,day,at,time,ok\n\
        1,Seoul,12.5,2026-01-31,2026-01-31T12:30:01,09:05:00,TRUE\n\
        2,\"Köln, \"\"Alt\"\"\nx\",1234.75,2026-02-01,2026-02-01T08:00:00,23:59:59,FALSE\n\
        3,,7,,,,\n";
    let wanted = records(csv_rows::open(Text::of(csv), &Options::for_test(&[]))).unwrap();
    let books: [(&[u8], &[&str]); 4] = [
        (include_bytes!("samples/openpyxl.xlsx"), &[]),
        (include_bytes!("samples/xlsxwriter-1904.xlsx"), &["--skip-lines", "2"]),
        (include_bytes!("samples/xlwt.xls"), &[]),
        (include_bytes!("samples/odfpy.ods"), &[]),
    ];
    for (book, flags) in books {
        assert_eq!(read(book, flags).unwrap(), wanted);
        assert!(
            read(&book[..book.len() / 3], &[]).unwrap_err().contains("cannot read the workbook")
        );
    }
}

#[test]
fn titles_margins_and_empty_cells_are_read_as_in_csv() {
    let rows = [
        row(2, &["Two\nlines"]),
        row(4, &["", "id", "note"]),
        row(5, &["", "1", "a, \"b\"\nc"]),
        row(9, &["", "2"]),
    ]
    .concat();
    let wanted = [r#"1={"id":"1","note":"a, \"b\"\nc"}"#, r#"2={"id":"2","note":""}"#];
    assert!(read_sheet(&rows, &["--key", "id"]).unwrap_err().contains("use --skip-lines 3"));
    let bare = row(1, &["7", "x"]) + &row(2, &["8"]);
    assert!(read_sheet(&bare, &[]).unwrap_err().contains("looks like data"));
    let words = row(1, &["alice", "paris"]) + &row(2, &["bob", "rome"]);
    assert!(read_sheet(&words, &[]).unwrap_err().contains("could be data or a header"));
    let named = read_sheet(&bare, &["--columns", "a,b"]).unwrap();
    assert_eq!(named, [r#"{"a":"7","b":"x"}"#, r#"{"a":"8","b":""}"#]);
    assert_eq!(read_sheet(&rows, &["--key", "id", "--skip-lines", "2"]).unwrap(), wanted);
    let stray = rows + &row(10, &["", "3", "", "x"]);
    let error = read_sheet(&stray, &["--skip-lines", "3"]).unwrap_err();
    assert!(error.starts_with("10: column 4 has no name"), "{error}");
}

#[test]
fn typed_cells_become_exact_text() {
    for (attributes, value, wanted) in [
        ("", "42", "42"),
        ("", "19.989999999999998", "19.99"),
        ("", "1E+300", "1e300"),
        (r#"s="5""#, "1234", "01234"),
        (r#"s="1""#, "46053", "2026-01-31"),
        (r#"s="2""#, "46053", "2026-01-31T00:00:00"),
        (r#"s="2""#, "46053.520833333336", "2026-01-31T12:30:00"),
        (r#"s="3""#, "0.52084490740740741", "12:30:01"),
        (r#"s="4""#, "1.5", "36:00:00"),
        (r#"s="1""#, "-1E+300", "-1e300"),
        (r#"t="b""#, "1", "TRUE"),
        (r#"t="e""#, "#N/A", "#N/A"),
    ] {
        let cell = format!("<row><c {attributes}><f>A9</f><v>{value}</v></c></row>");
        let read = read_sheet(&(row(1, &["v"]) + &cell), &[]);
        assert_eq!(read.unwrap(), [format!(r#"{{"v":"{wanted}"}}"#)]);
    }
}

#[test]
fn a_formula_without_a_result_is_refused() {
    let rows = row(1, &["v"]) + r#"<row><c r="AB2"><f>1+1</f><v/></c></row>"#;
    let error = read_sheet(&rows, &[]).unwrap_err();
    assert!(error.contains("cell AB2 has a formula without a stored result"), "{error}");
}

#[test]
fn one_of_several_sheets_must_be_chosen() {
    let (one, two) = (row(1, &["v"]) + &row(2, &["1"]), row(1, &["v"]) + &row(2, &["2"]));
    let book = |state| xlsx(&[("a", "visible", ""), ("b", state, &one), ("c", "visible", &two)]);
    assert_eq!(read(&book("hidden"), &[]).unwrap(), [r#"{"v":"2"}"#]);
    let book = book("visible");
    assert!(read(&book, &[]).unwrap_err().contains(r#"["b", "c"]; choose one with --sheet"#));
    assert_eq!(read(&book, &["--sheet", "b"]).unwrap(), [r#"{"v":"1"}"#]);
    assert_eq!(read(&book, &["--sheet", "3"]).unwrap(), [r#"{"v":"2"}"#]);
    assert!(read(&book, &["--sheet", "0"]).unwrap_err().contains("there is no sheet"));
}

#[test]
fn repeats_in_ods_are_expanded_within_a_limit() {
    let row = |rows: u32, columns: u32, value: &str| {
        format!(
            r#"<table:table-row table:number-rows-repeated="{rows}"><table:table-cell {value}
            table:number-columns-repeated="{columns}"/></table:table-row>"#
        )
    };
    let (name, time) = (r#"office:string-value="v""#, r#"office:time-value="PT09H05M00S""#);
    let book = ods(&[row(1, 1, name), row(2, 1, time), row(1_000_000, 16_000, "")].concat());
    assert_eq!(read(&book, &[]).unwrap(), [r#"{"v":"09:05:00"}"#; 2]);
    let error = read(&ods(&row(9000, 9000, name)), &[]).unwrap_err();
    assert!(error.contains("expands to more than 10000000 cells"), "{error}");
}

#[test]
fn a_workbook_that_unpacks_out_of_proportion_is_refused() {
    let error = read_sheet(&row(1, &[&"x".repeat(33 << 20)]), &[]).unwrap_err();
    assert!(error.contains("the workbook expands to more than"), "{error}");
}

#[test]
fn cells_out_of_order_or_outside_the_sheet_are_refused() {
    for rows in [row(2, &["a"]) + &row(1, &["b"]), row(20_000_000, &["a"])] {
        assert!(read_sheet(&rows, &[]).unwrap_err().contains("damaged"));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn a_damaged_workbook_is_refused_or_read_unchanged(at in any::<prop::sample::Index>(), bits in 1..=255_u8) {
        let mut book = xlsx(&[("a", "visible", &(row(1, &["v"]) + &row(2, &["1"])))]);
        let at = at.index(book.len());
        book[at] ^= bits;
        let read = read(&book, &[]);
        prop_assert!(read.is_err() || read == Ok(vec![r#"{"v":"1"}"#.to_owned()]), "{:?}", read);
    }

    #[test]
    fn any_number_in_any_format_has_a_text(value in any::<f64>(), style in 0..6) {
        let cell = format!(r#"<row><c s="{style}"><v>{value:e}</v></c></row>"#);
        let read = read_sheet(&(row(1, &["v"]) + &cell), &[]);
        prop_assert!(read.is_ok_and(|rows| rows.len() == 1));
    }
}
