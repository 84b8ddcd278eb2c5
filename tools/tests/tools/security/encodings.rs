//! Settings files work however an editor saved them, and one that mixes encodings never loses a setting.

use std::fs;

use jangbu_client::Properties;

use super::site::Site;

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// As Windows PowerShell 5 writes it.
fn windows(text: &str) -> Vec<u8> {
    utf16(&format!("\u{feff}{}", text.replace('\n', "\r\n")))
}

#[test]
fn a_property_that_was_appended_in_another_encoding_is_never_ignored() {
    let site = Site::start();
    let first = format!("bootstrap.servers={}\n", site.address("PLAINTEXT"));
    let (line, path) = ("security.protocol=SSL\n", site.path("client.properties"));
    for parts in [
        [first.clone().into_bytes(), utf16(line)],
        [first.clone().into_bytes(), windows(line)],
        [windows(&first), line.into()],
        [windows(&first), line.replace('\n', "\r\n").into()],
    ] {
        fs::write(&path, parts.concat()).unwrap();
        for command in ["topic list --command-config", "cluster import mixed"] {
            site.run(&format!("{command} client.properties")).ends(1, "line 2: the text ");
        }
        let error = Properties::from_file(&path).unwrap_err().to_string();
        assert!(error.contains("line 2: ") && error.ends_with("as UTF-8"), "{error}");
    }
    for parts in [
        [first.clone().into_bytes(), format!("\u{feff}{line}").into()],
        [windows(&first), windows(line)],
    ] {
        fs::write(&path, parts.concat()).unwrap();
        assert_eq!(Properties::from_file(&path).unwrap().get("security.protocol"), Some("SSL"));
        site.run("topic list --command-config client.properties --tls-ca ca.pem")
            .ends(3, "may not use TLS");
    }
}

#[test]
fn a_profile_and_its_files_may_be_utf16_and_an_import_keeps_that() {
    let site = Site::start();
    site.write_profile();
    for path in ["config/clusters.toml", "ca.pem", "password"].map(|name| site.path(name)) {
        fs::write(&path, windows(&fs::read_to_string(&path).unwrap())).unwrap();
    }
    site.write("client.properties", "bootstrap.servers=127.0.0.1:1");
    site.run("cluster import other client.properties").prints("other");
    site.run("cluster import other client.properties").ends(1, "already exists");
    site.run("topic create t").prints("created t");
}

#[test]
fn a_node_config_is_decoded_like_any_other_file() {
    let site = Site::start();
    for (bytes, cause) in [
        (windows("# Zoë\nno_such_key = 1\n"), "no_such_key"),
        (b"\n# Zo\xeb\n".to_vec(), "line 2: the text is not valid UTF-8"),
    ] {
        fs::write(site.path("saved.toml"), bytes).unwrap();
        site.run("serve --config saved.toml --listen 127.0.0.1:0 --http 127.0.0.1:0")
            .ends(1, cause);
    }
}
