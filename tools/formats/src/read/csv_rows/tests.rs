//! A table gives the same records however it was saved, and what could be misread is refused with its line.

use std::io::{self, BufReader, Read};

use proptest::prelude::{ProptestConfig, prop, prop_assert, prop_assert_eq, proptest};

use super::{CsvRows, Source};
use crate::read::input::{BadRow, Columns, Options, Reader, Text};

const CITIES: [&str; 2] = [r#"{"id":"1","city":"Seoul"}"#, r#"{"id":"2","city":"Köln, Alt"}"#];

/// Each record as `key=value` or `value`, or the first error as `line: reason`.
pub(in crate::read) fn records(
    opened: anyhow::Result<Box<dyn Reader>>,
) -> Result<Vec<String>, String> {
    let mut rows = opened.map_err(|error| error.to_string())?;
    let mut records = Vec::new();
    while let Some(row) = rows.next().map_err(|(line, reason)| format!("{line}: {reason}"))? {
        let text = |bytes: bytes::Bytes| String::from_utf8_lossy(&bytes).into_owned();
        let key = row.record.key.map(|key| text(key) + "=").unwrap_or_default();
        records.push(key + &row.record.value.map_or("null".to_owned(), text));
    }
    Ok(records)
}

fn read(text: &str, flags: &[&str]) -> Result<Vec<String>, String> {
    records(super::open(Text::of(text), &Options::for_test(flags)))
}

/// Reads a table that is refused for its title, with the `--skip-lines` that the error advises.
fn read_as_advised(text: &str) -> Vec<String> {
    let error = read(text, &[]).unwrap_err();
    let count = error.split("--skip-lines ").nth(1).and_then(|rest| rest.split(' ').next());
    read(text, &["--skip-lines", count.unwrap()]).unwrap()
}

#[track_caller]
fn assert_refused(text: &str, start: &str) {
    let error = read(text, &[]).unwrap_err();
    assert!(error.starts_with(start), "{text:?}: {error}");
}

#[test]
fn a_table_gives_the_same_records_however_it_was_saved() {
    for text in [
        "id,city\n1,Seoul\n2,\"Köln, Alt\"",
        "id;city\r\n1;Seoul\r\n2;Köln, Alt\r\n\r\n",
        "id\tcity\r1\tSeoul\r2\tKöln, Alt\r",
        "id|city\n1|Seoul\n  \n2|Köln, Alt\n|\n",
        "\"id\";\"city\"\n\"1\";\"Seoul\"\n\"2\";\"Köln, Alt\"\n",
        "sep=:\r\nid:city\r\n1:Seoul\r\n2:Köln, Alt\r\n",
        "\"sep=;\"\nid;city\n1;Seoul\n2;Köln, Alt\n",
        "id, city\n1, Seoul\n2, \"Köln, Alt\" \n",
        "\n,,,\n,id ,city ,\n,1,Seoul,\n,,,\n,2,\"Köln, Alt\",\n",
    ] {
        assert_eq!(read(text, &[]), Ok(CITIES.map(str::to_owned).to_vec()), "{text:?}");
    }
}

#[test]
fn a_title_is_skipped_only_on_request() {
    for text in [
        "Cities,\n,\nid,city\n1,Seoul\n2,\"Köln, Alt\"\n",
        "Cities;\nid;city\n1;Seoul\n2;Köln, Alt\n",
        "Our cities\nid,city\n1,Seoul\n2,\"Köln, Alt\"\n",
        "Cities, by id\n\nid;city\n1;Seoul\n2;Köln, Alt\n",
        "# Exported\n# by us\n\nid\tcity\n1\tSeoul\n2\tKöln, Alt\n",
    ] {
        assert_eq!(read_as_advised(text), CITIES, "{text:?}");
    }
}

#[test]
fn a_first_row_of_data_is_refused_until_the_columns_are_named() {
    for text in [
        "1,2027-01-01\n2,2027-01-01\n",
        "box;1,5\nbag;2\n",
        "box\t-3\n",
        "ord-1,ada\nord-22,bob\n",
        "ada,true\nbob,false\n",
        "ada,ada@a.example\nbob,\n",
        "ada,2027-01-01T10:00:00Z\nbob,\n",
        "ada,Seoul\nbob,Seoul\ncy,Seoul\n",
        "5,5\n6,7\n",
        ",5\nx,7\n",
    ] {
        assert_refused(text, "file:1: the first row looks like data");
        let rows = read(text, &["--columns", "a,b"]).unwrap();
        assert_eq!(rows.len(), text.lines().count(), "{text:?}");
    }
    assert_refused("ada,2020,2021\nbob,1999,2003\n", "file:1: the first row looks like data");
    assert_eq!(read("1;Seoul\n2;Köln, Alt\n", &["--columns", "id,city"]).unwrap(), CITIES);
    for (text, names, cause) in [
        ("1,2,3\n", "a,b", "but --columns has 2"),
        ("a,b\n1,2\n", "a,b", "omit the flag"),
        ("1,2;3\n", "a,b", "--delimiter"),
        ("1,2\n", "a,a", "unique"),
    ] {
        assert!(read(text, &["--columns", names]).unwrap_err().contains(cause), "{text:?}");
    }
}

#[test]
fn a_header_may_have_numbers() {
    for text in [
        "country,2020,2021\nKR,5.1,7\n",
        "country,1/22/20,1/23/20\nKR,1,2\n",
        "q1,q2,p99\n1,2,3\n",
        "name,type\nname,string\n",
    ] {
        assert_eq!(read(text, &[]).map(|rows| rows.len()), Ok(1), "{text:?}");
    }
    assert_eq!(
        read("2020,2021\n5,7\n", &["--has-header"]).unwrap(),
        [r#"{"2020":"5","2021":"7"}"#]
    );
}

#[test]
fn two_possible_delimiters_are_refused_until_one_is_chosen() {
    let text = "name;weight, kg\nbox;1,5\n";
    assert_refused(
        text,
        "file:1: both ',' and ';' divide this file into columns; choose with --delimiter",
    );
    assert_eq!(
        read(text, &["--delimiter", ";"]).unwrap(),
        [r#"{"name":"box","weight, kg":"1,5"}"#]
    );
    assert_eq!(
        read(&format!("{text}bag;2\n"), &[]).unwrap().len(),
        2,
        "only ; fits the third line"
    );
    let mut options = Options::for_test(&[]);
    options.delimiter_hint = Some(b'\t');
    let read = records(super::open(Text::of("a\tb,c\n1\t2,3\n"), &options));
    assert_eq!(read.unwrap(), [r#"{"a":"1","b,c":"2,3"}"#]);
}

#[test]
fn other_delimiters_in_values_stay_there() {
    assert_eq!(read("tags\na|b\nc|d\n", &[]).unwrap(), [r#"{"tags":"a|b"}"#, r#"{"tags":"c|d"}"#]);
    assert_eq!(read("n,t\n1,a;b\n2,c;3\n", &[]).unwrap()[1], r#"{"n":"2","t":"c;3"}"#);
    assert_eq!(read("a;b\n1\n", &["--delimiter", ","]).unwrap(), [r#"{"a;b":"1"}"#]);
}

#[test]
fn lines_that_may_be_data_are_not_skipped_unasked() {
    for above in ["# one\r\n# two\r\n", "by,us\nat,noon\n", "Cities\nPlace,,Size\n"] {
        let text = format!("{above}id,city,size\n1,Seoul,9\n");
        let error = super::open(Text::of(&*text), &Options::for_test(&[])).err().unwrap();
        assert!(error.is::<BadRow>(), "{error}");
        assert!(error.to_string().contains("--skip-lines 2 to skip lines 1 to 2"), "{error}");
        let read = read(&text, &["--skip-lines", "2"]).unwrap();
        assert_eq!(read, [r#"{"id":"1","city":"Seoul","size":"9"}"#]);
    }
    assert_refused("a,b\nx,y\n\nc,d,e\n1,2,3\n", "file:1: the header seems to be on line 4");
    assert!(read("a\n", &["--skip-lines", "1"]).unwrap_err().contains("no header below"));
}

#[test]
fn the_row_index_of_pandas_and_r_gets_a_name() {
    let indexed = r#"{"index":"x","city":"Seoul","fare":"12"}"#;
    for (text, first) in [
        (",city,fare\nx,Seoul,12\ny,Busan,9\n", indexed),
        ("'';'city';'fare'\n'x';'Seoul';12\n'y';'Busan';9,5\n", indexed),
        ("'city' 'fare'\n'x' 'Seoul' 12\n'y' 'Busan' 9\n", indexed),
        ("'city','fare'\n'x','Seoul',12\n'y','Busan',9\n", indexed),
        ("city\tfare\nx\tSeoul\t12\ny\tBusan\t9\n", indexed),
        (",city\nx,Seoul\ny,Busan\n", r#"{"index":"x","city":"Seoul"}"#),
        (",0\ncity,Seoul\nfare,12\n", r#"{"index":"city","0":"Seoul"}"#),
        ("'','a'\n'x',NA\n'y',1\n", r#"{"index":"x","a":"NA"}"#),
        (",value\ncity,Seoul\nfare,12\n", r#"{"index":"city","value":"Seoul"}"#),
        (",index\n0,5\n1,6\n", r#"{"level_0":"0","index":"5"}"#),
        (",,n\na,,5\na,2,6\n", r#"{"level_0":"a","level_1":"","n":"5"}"#),
        ("k,,n\na,1,5\na,2,6\n", r#"{"k":"a","level_1":"1","n":"5"}"#),
    ] {
        let rows = read(&text.replace('\'', "\""), &[]).unwrap_or_else(|it| panic!("{text}{it}"));
        assert_eq!((rows.len(), &*rows[0]), (2, first), "{text:?}");
    }
    assert_eq!(read_as_advised("Our fares\n\n,city,fare\nx,Seoul,12\ny,Busan,9\n")[0], indexed);
    assert_eq!(read(",a\nx,1\n", &["--key", "index"]).unwrap(), [r#"x={"index":"x","a":"1"}"#]);
}

#[test]
fn what_only_resembles_a_row_index_is_not_taken_for_one() {
    assert_refused("id,price\n1,1,5\n2,3,7\n", "2: row has 3 columns");
    assert_refused("a\tb\n1\t2\t\n3\t4\t\n", "2: row has 3 columns");
    assert_refused(",fare,n\n,min,max\nx,1,2\n", "file:1: the header has several rows");
    for title in [",Cities\n", ",Cities\n\n"] {
        let rows = read_as_advised(&format!("{title}id,city\n1,Seoul\n"));
        assert_eq!(rows, [CITIES[0]]);
    }
}

#[test]
fn no_flag_is_advised_that_would_change_values() {
    for (text, flag, is_advised) in [
        (&b"a,b\n1,\"open\n"[..], "--no-quotes", true),
        (b"\"a\",b\n1,\"open\n", "--no-quotes", false),
        (b"a,b\n1,\"say \\\"hi\\\"\"\n", "--no-quotes", false),
        (b"a,b\n1,K\xf6ln\n", "--encoding", true),
        (b"a,b\n1,\x01\x90\n", "--encoding", false),
    ] {
        let error = records(super::open(Text::of(text), &Options::for_test(&[]))).unwrap_err();
        assert_eq!(error.contains(flag), is_advised, "{error}");
    }
}

#[test]
fn a_row_of_totals_gets_a_warning() {
    let options = Options::for_test(&[]);
    let rows = records(super::open(Text::of("item,n\nbox,2\nTotal,2\n"), &options));
    assert_eq!(rows.unwrap().len(), 2);
    let wanted =
        ["warning: file: line 3 looks like a row of totals, but is treated like any other row"];
    assert_eq!(options.warnings(), wanted);
}

#[test]
fn a_quote_is_closed_kept_as_typed_or_refused() {
    let read_cell = |cell: &str, flags: &[&str]| read(&format!("a,b\n1,{cell}\n"), flags).unwrap();
    assert_eq!(read_cell("\"Red\" box", &[]), [r#"{"a":"1","b":"\"Red\" box"}"#]);
    assert_eq!(read_cell("5\" nail", &[]), [r#"{"a":"1","b":"5\" nail"}"#]);
    assert_eq!(read_cell("\"x\r\n\"\"y\"", &[]), [r#"{"a":"1","b":"x\r\n\"y"}"#]);
    assert_eq!(read_cell("\"open", &["--no-quotes"]), [r#"{"a":"1","b":"\"open"}"#]);
    assert_refused("a,b\n1,\"open\n2,x\n", "2: the quote is not closed;");
    assert_refused("a,b\n1,\"open\n2,\"x\"\n", "2: the quote is not closed: text follows");
    assert_refused("a,b\n1,\"say \\\"hi\\\"\"\n", "2: text follows a closing quote");
}

#[test]
fn an_error_names_the_line_on_which_its_row_begins() {
    for end in ["\n", "\r\n", "\r"] {
        let text = "a,b\n\n1,\"x\ny\"\n\n3\n".replace('\n', end);
        assert_refused(&text, "6: row has 1 columns but the header has 2");
        let error = read(&format!("title{end}{text}"), &["--skip-lines", "1"]).unwrap_err();
        assert!(error.starts_with("7: "), "{error}");
    }
    assert_refused("sep=,\r\na,b\r\n1\r\n", "3: row has 1");
    assert_refused("a,\n1,2\n", "2: column 2 has no name in the header");
    assert_refused("a,a\n1,2\n", "file:1: the header has a duplicate column \"a\"");
}

#[test]
fn invalid_utf8_names_its_column() {
    // The two cells would be one valid character if they were joined.
    for text in [&b"id,city,x\n1,K\xf6ln,\n"[..], b"id,city,x\n1,\xc3,\xb6\n"] {
        let error = records(super::open(Text::of(text), &Options::for_test(&[]))).unwrap_err();
        assert!(error.starts_with("2: column \"city\" is not valid UTF-8"), "{error}");
    }
}

#[test]
fn in_a_file_of_one_column_blank_values_are_rows() {
    let rows = read("a\n1\n\"\"\n  \n", &[]).unwrap();
    assert_eq!(rows, [r#"{"a":"1"}"#, r#"{"a":""}"#, r#"{"a":"  "}"#]);
}

#[test]
fn rows_with_a_value_and_headers_are_exported_records() {
    let text = "key,value,headers\na,,\n,base64:,\nbase64:Yg==,c,\"{\"\"h\"\":1}\"\n";
    assert_eq!(read(text, &[]).unwrap(), ["a=null", "", "b=c"]);
    assert_refused("value,headers\nbase64:?,\n", "2: \"?\" is not valid base64");
    let keyed = read("value,headers\n1,\n", &["--key", "value"]).unwrap();
    assert_eq!(keyed, [r#"1={"value":"1","headers":""}"#]);
}

#[test]
fn partition_columns_follow_the_columns_of_the_file_and_can_be_the_key() {
    let columns = Columns::of(&[("year", Some("2026")), ("a", Some("x")), ("day", None)]);
    let options = Options::for_test(&["--key", "year"]).for_file("file".to_owned(), columns);
    let rows = records(super::open(Text::of("a,b\n1,2\n"), &options)).unwrap();
    assert_eq!(rows, [r#"2026={"a":"1","b":"2","year":"2026","day":null}"#]);
    let error = read("a,b\n", &["--key", "c"]).unwrap_err();
    assert_eq!(error, "file has no column \"c\"; available columns: a, b");
}

#[test]
fn fifty_thousand_columns_are_read() {
    let line = (0..50_000).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    let rows = read(&format!("{line}\n{line}\n"), &["--has-header"]).unwrap();
    assert!(rows.len() == 1 && rows[0].ends_with(r#","49999":"49999"}"#));
}

#[test]
fn an_endless_row_is_refused() {
    let mut options = Options::for_test(&[]);
    options.row_bytes_max = 1000;
    for (start, byte) in [("", b'x'), ("a,b\n", b','), ("a,b\n\"", b'\n'), ("a,b\n\"x\"", b' ')] {
        let from = BufReader::new(start.as_bytes().chain(io::repeat(byte)));
        let opened = CsvRows::open(from, Source::File, &options);
        let error = records(opened.map(|rows| Box::new(rows) as Box<dyn Reader>)).unwrap_err();
        assert!(error.contains(&options.too_long()), "{start:?}: {error}");
    }
}

#[test]
fn the_first_row_of_a_pipe_is_returned_without_reading_further() {
    struct Stalled;
    impl Read for Stalled {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }
    let from = BufReader::new(b"a;b\n".chain(&b"1;2\n"[..]).chain(Stalled));
    let mut rows = CsvRows::open(from, Source::Pipe, &Options::for_test(&[])).unwrap();
    assert_eq!(rows.next().unwrap().unwrap().record.value.unwrap(), r#"{"a":"1","b":"2"}"#);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn any_text_gives_json_objects_or_an_error(text in "(sep=)?[ab1#,;|\t\" \r\né]{0,40}") {
        for value in read(&text, &[]).unwrap_or_default() {
            let parsed = serde_json::from_str::<serde_json::Value>(&value);
            prop_assert!(parsed.is_ok_and(|value| value.is_object()), "{}", value);
        }
    }

    #[test]
    fn the_delimiter_of_a_well_formed_file_is_found(
        cells in prop::collection::vec(("x[a1,;|\t\" \n]{0,6}", "[a1,;|\t\" \r\n]{0,6}"), 0..8),
        delimiter in prop::sample::select(b",;\t|".to_vec()),
    ) {
        let mut writer = csv::WriterBuilder::new().delimiter(delimiter).from_writer(Vec::new());
        writer.write_record(["a", "b"]).unwrap();
        let mut wanted = Vec::new();
        for (a, b) in &cells {
            writer.write_record([a, b]).unwrap();
            wanted.push(serde_json::json!({"a": a, "b": b}).to_string());
        }
        let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        prop_assert_eq!(read(&text, &[]), Ok(wanted));
    }
}
