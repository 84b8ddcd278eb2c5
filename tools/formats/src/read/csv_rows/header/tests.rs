//! Realistic first rows of both kinds, above the rows that follow them. ` / ` separates rows.

use crate::read::csv_rows::open;
use crate::read::csv_rows::tests::records;
use crate::read::input::{Columns, Options, Text};

const DATA: &str = r"Rent,$1200.00 / Food,$300.50 / Gas,$40
Rent,€1200 / Food,€300
Jan 5 2024,Rent / Feb 7 2024,Food
05-Jan-2024,Rent / 17-Feb-2024,Food
Jan 5,Rent / Feb 7,Food
N14228,UA,EWR / N24211,AA,LGA / N619AA,B6,JFK
N619AA,UA / N24211,B6
Alice,,London / Bob,30,Paris / Cy,40,Rome
Alice,NA,London / Bob,30,Paris
Alice,unknown,London / Bob,30,Paris
cus_9s6XKzkNRiz8i3,Alice / cus_NffrFeUfNV2Hib,Bob / cus_4QFJOjw2pOmAGJ,Cy
00:1A:2B:3C:4D:5E,printer / A4:5E:60:E8:11:0B,laptop
aa:bb:cc:dd:ee:ff,printer / 00:1a:2b:3c:4d:5e,laptop
example.com,Alice / mail.example.org,Bob
web1.example.com,up / db.example.com,down
/usr/bin/ls,root / /etc/a.conf,ada / /shop/u1,bob
src/main.rs,ada / notes/a.md,bob
C:\Users\ada,ada / D:\data,bob
report.pdf,ada / photo.jpeg,bob
Asia/Seoul,Korea / Europe/Paris,France
a1b2c3d,fix / 9f8e7d6,docs
12 Main St,Ada / 5 Oak Ave,Bob
SW1A 1AA,London / M1 1AE,Manchester
box,12kg / bag,3kg
Ada,45% / Bob,7.5%
v1.2.3,stable / v2.0.0-rc1,beta
#ff0000,red / #00ff00,green
@ada,Ada / @bob,Bob
Ada,(555) 123-4567 / Bob,(555) 987-6543
Ada,10:30 AM / Bob,2:15 PM
fe80::1,router / 2001:db8::2,host
10.0.0.1,router / 10.0.0.2,host
1,2027-01-01,12.50 / 2,2027-01-01,8.00
Rent,2000 / Food,300 / Gas,40
Lamp,2000 / House,500000
Kansas City,2000 / Boston,300
ada,2020,2021 / bob,1999,2003
ada,2020,2021 / bob,,
ada,2027-01-01,2027-02-01 / bob,,
ada,2027-01-01,2027-02-01 / bob,2027-01-03,2027-02-04
ada,2027-01-01T10:00:00Z / bob,
Alice,absent,90 / Bob,80,70
ord-1,pending / ord-2,2024-01-01
ada,true / bob,false
ada,ada@a.example / bob,
ada,\N / bob,x
ada,Seoul / Bob,Seoul / Cy,Seoul
ada,name / bob,name / cy,name
Bob,10-12 / Al,14
box,-3
ada,Seoul,price / bob,Seoul,tax / cy,Seoul,tip
5,5 / 6,7";

const HEADERS: &str = r"survived,who,alone,adult_male / 0,man,alone,True / 1,woman,family,False / 1,child,alone,False
id,active,admin / 1,active,admin / 2,active,admin
country,2020 / Korea,51000000
Country,2020 / Korea,5.1
nation,2020 / Korea,51000000
region,0-14,15-64,65+ / Seoul,12,70,18
Gebiet,0-14,15-64,65+ / Berlin,12,70,18
Country Name,Code,1960,1961,1962 / Aruba,ABW,,, / Angola,AGO,,,
Land,1960,1961,1962 / Aruba,,,
country,2020,2021 / KR,5.1,7
country,1/22/20,1/23/20 / KR,1,2
store,2024-01 / 7,120
q1,q2,p99 / 1,2,3
name,type / name,string
first,last / Bob,Smith
Key,Value / Color,Red
Lamp,Price / Aria,12
Full Name,Home Town / John Smith,New York
event_type,actor / page_view,ada / add_item,bob
service.name,level / api.gateway,info
Sepal.Length,Species / 5.1,setosa
col1,col2,col3 / a1,b1,c1
field1,field2 / value1,value2
Address 1,Address 2 / 12 Main St,Apt 4
address1,town / 12 Main St,Leeds
icd10,diagnosis / E11,diabetes
iso2,iso3 / KR,KOR
file,sha256 / a.txt,9f86d081884c7d659a2feaa0c55ad015
host,ipv4 / web1,10.0.0.1
count,mean,25%,50%,75% / 3,1.5,1,2,3
item,Price ($) / lamp,$12
item,FY2024 / sales,1.2M
team,Q1 2024,Q2 2024 / north,$12,$14
Date/Time,Lat / 4/1/2014 0:11:00,40.7
name,City/State / Ada,Austin/TX
@timestamp,_id / 2027-01-01T10:00:00Z,x7
#,Title / 1,Dune
No.,Item / 1,lamp
tailnum,carrier / N14228,UA
domain,path / example.com,/usr/bin
k,,n / a,1,5 / a,2,6
zone,NA,EU / x,1,2
이름,2020년 / 서울,12
name,city / alice,paris
key,value / name,alice / city,paris
id,text / a,hello
First Name,E-mail / Ada,none yet
a,b / x,y
k,v / a,b
s,p,o / ada,knows,bob
Name;Stadt / Ada;Köln
sku,desc / lamp,a lamp
userId,mood / ada,glad
customer_city,mood / paris,glad
Price (net),mood / low,glad
fruit,taste / Apple,sweet / Lime,sour / Fig,sweet
plane,airline / N14228,United
id,city";

const UNKNOWN: &str = r"alice,paris / bob,rome
alice,paris
alice / bob
a / b / c
Alice,Paris / Bob,Rome
Vincent,Price / Bela,Lugosi
Doris,Day
alice,Paris / Bob,Rome
alice,F / bob,M
a,x / b,y
A,apple / B,banana
alice,user / bob,admin
Mexico City,Mexico / Paris,France
Suriname,Paramaribo / Peru,Lima
Ada,Product Owner / Bob,Engineer
ada,please confirm your email address / bob,see you at 5
ada,hello / bob,Thanks.
add_item,bob / page_view,ada
name,alice / pet,cat / city,paris";

fn read(table: &str, options: &Options) -> Result<Vec<String>, String> {
    let text = table.replace(" / ", "\n") + "\n";
    records(open(Text::of(&*text), options))
}

#[test]
fn a_first_row_of_values_is_refused() {
    for table in DATA.lines() {
        let read = read(table, &Options::for_test(&[]));
        assert!(read.is_err_and(|error| error.contains("looks like data")), "{table}");
    }
}

#[test]
fn a_first_row_without_evidence_is_refused_until_a_flag_decides() {
    for table in UNKNOWN.lines() {
        let error = read(table, &Options::for_test(&[])).expect_err(table);
        assert!(error.contains("could be data or a header"), "{table}: {error}");
        assert!(error.contains("--has-header") && error.contains("--columns"), "{error}");
    }
    let count = |flags| read("fruit,taste / fig,sweet", &Options::for_test(flags)).unwrap().len();
    assert_eq!(count(&["--has-header"]), 1);
    assert_eq!(count(&["--key", "fruit"]), 1);
    assert_eq!(count(&["--columns", "a,b"]), 2);
}

#[test]
fn a_first_row_of_names_is_the_header() {
    for table in HEADERS.lines() {
        let count = read(table, &Options::for_test(&[])).map(|rows| rows.len());
        assert_eq!(count, Ok(table.matches(" / ").count()), "{table}");
    }
}

#[test]
fn files_of_one_load_share_a_name_unless_both_clearly_have_a_header() {
    let (named, bare) = ("id,n / 1,2", "Bob,Town / Cy,Jones");
    for (first, second, flags, is_read) in [
        (named, bare, &[][..], false),
        (bare, named, &[], false),
        ("Al,Month / Jo,Kim", bare, &[], false),
        ("shop,fare / x,7", "shop,fare", &[], true),
        (named, bare, &["--has-header"], true),
        (named, "N,remark / x,y", &[], true),
        (named, "shop,fare / x,7", &[], true),
    ] {
        let options = Options::for_test(flags);
        let file = |name: &str| options.for_file(name.to_owned(), Columns::default());
        read(first, &file("p1.csv")).unwrap();
        match read(second, &file("p2.csv")) {
            Ok(_) => assert!(is_read, "{second}"),
            Err(error) => assert!(!is_read && error.contains("that of p1.csv"), "{error}"),
        }
    }
}
