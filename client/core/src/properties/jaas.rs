//! Parses the value of `sasl.jaas.config`: `MODULE FLAG NAME=VALUE ...;`.
//!
//! Values are single words, or quoted with `"` or `'` and escaped as for `java.io.StreamTokenizer`. No error quotes the input.

use std::collections::BTreeMap;
use std::iter::{Peekable, from_fn};
use std::str::Chars;

use super::problem::Fault;
use super::value::{Parsed, choice};

pub(super) const NAME: &str = "sasl.jaas.config";

/// One login module.
pub(super) struct Module {
    pub(super) class: String,
    pub(super) options: BTreeMap<String, String>,
}

enum Token {
    Text(String),
    Equals,
    End,
}

/// The final semicolon is optional.
pub(super) fn parse(text: &str) -> Parsed<Module> {
    let mut tokens =
        tokens(text).ok_or_else(|| Fault::invalid("a quote is not closed"))?.into_iter();
    let no_module = || Fault::expected("a login module followed by `required`");
    let (Some(Token::Text(class)), Some(Token::Text(flag))) = (tokens.next(), tokens.next()) else {
        return Err(no_module());
    };
    let flags = ["required", "requisite", "sufficient", "optional"].map(|flag| (flag, ()));
    choice(&flag, &flags).map_err(|_| no_module())?;
    let mut options = BTreeMap::new();
    loop {
        match (tokens.next(), tokens.next(), tokens.next()) {
            (None | Some(Token::End), None, _) => return Ok(Module { class, options }),
            (Some(Token::End), ..) => return Err(Fault::expected("a single login module")),
            (Some(Token::Text(name)), Some(Token::Equals), Some(Token::Text(value))) => {
                options.insert(name, value);
            }
            _ => return Err(Fault::expected("options of the form name=\"value\"")),
        }
    }
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let is_word = |letter: &char| !letter.is_whitespace() && !"=;\"'".contains(*letter);
    let (mut tokens, mut letters) = (Vec::new(), text.chars().peekable());
    while let Some(letter) = letters.next() {
        tokens.push(match letter {
            _ if letter.is_whitespace() => continue,
            '=' => Token::Equals,
            ';' => Token::End,
            '"' | '\'' => Token::Text(quoted(&mut letters, letter)?),
            _ => Token::Text(
                [letter].into_iter().chain(from_fn(|| letters.next_if(is_word))).collect(),
            ),
        });
    }
    Some(tokens)
}

fn quoted(letters: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match letters.next()? {
            letter if letter == quote => return Some(text),
            '\\' => escaped(letters)?,
            letter => letter,
        });
    }
}

fn escaped(letters: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match letters.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let more = from_fn(|| letters.next_if(|letter| letter.is_digit(8)));
            let digits = [first].into_iter().chain(more.take(if first <= '3' { 2 } else { 1 }));
            char::from(u8::from_str_radix(&digits.collect::<String>(), 8).ok()?)
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::{NAME, parse};

    fn password(options: &str) -> String {
        parse(&format!("a.b.Module required {options}")).ok().unwrap().options["password"].clone()
    }

    #[test]
    fn values_are_quoted_escaped_or_bare() {
        assert_eq!(password(r#"username="u" password="a; b='c'";"#), "a; b='c'");
        assert_eq!(password(r#"password = 'a"b\'\\\t\101\477' ;"#), "a\"b'\\\tA'7");
        assert_eq!(password("password=a-b_c username=u"), "a-b_c");
        assert!(parse("Module REQUIRED;").ok().unwrap().options.is_empty());
    }

    #[test]
    fn errors_do_not_quote_the_text() {
        for bad in [
            "",
            "hunter2",
            "M hunter2;",
            "M password=hunter2;",
            "M required password=\"hunter2;",
            "M required password=a hunter2;",
            "M required password=hunter2; N required;",
        ] {
            let error = parse(bad).err().unwrap().of(NAME).to_string();
            assert!(!error.contains("hunter2"), "{bad}: {error}");
        }
    }

    proptest! {
        #[test]
        fn any_value_survives_quoting(value: String) {
            let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
            assert_eq!(password(&format!("password=\"{escaped}\";")), value);
        }

        #[test]
        fn any_text_is_parsed_or_refused(text in r#"M required [a0-7=;"'\\ é]{0,30}"#) {
            assert!(parse(&text).ok().is_none_or(|module| module.class == "M"));
        }
    }
}
