//! Which login an imported registry and a token endpoint get, as seen by a server that records them.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::site::{PASSWORD, Site};

/// The URL of a server that responds to everything with `body`, and the basic logins that it has received.
fn recorder(body: String) -> (String, Receiver<String>) {
    let (listener, (sender, logins)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut head) = (BufReader::new(stream.unwrap()), String::new());
            while stream.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
            let header = |name| head.lines().find_map(|line| line.strip_prefix(name));
            let length = header("content-length: ").map_or(0, |it| it.parse().unwrap());
            stream.read_exact(&mut vec![0; length]).unwrap();
            if let Some(login) = header("authorization: Basic ") {
                sender.send(String::from_utf8(STANDARD.decode(login).unwrap()).unwrap()).unwrap();
            }
            let _ = write!(stream.get_mut(), "HTTP/1.0 200 OK\r\n\r\n{body}");
        }
    });
    (url, logins)
}

fn admin(site: &Site, protocol: &str) -> String {
    format!(
        "bootstrap.servers={}\nsecurity.protocol={protocol}\nssl.ca.location=ca.pem\n\
         sasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password={PASSWORD}\n",
        site.address(protocol)
    )
}

#[test]
fn a_separate_registry_gets_its_own_login_or_none() {
    let site = Site::start();
    let (url, logins) = recorder("[]".to_owned());
    for (name, login) in [("none", ""), ("own", "key:secret")] {
        let registry = format!("schema.registry.url={url}\nbasic.auth.user.info={login}");
        site.write("file", &(admin(&site, "SASL_PLAINTEXT") + &registry));
        site.run(&format!("cluster import {name} file")).prints("added");
        site.run(&format!("topic list --cluster {name}")).prints("");
        let given = format!("--command-config file --registry {url}");
        for flags in [format!("--cluster {name}"), "--command-config file".to_owned(), given] {
            site.run(&format!("schema list {flags}")).prints("");
            let mut seen = Vec::from_iter(logins.try_iter());
            seen.dedup();
            assert_eq!(seen.concat(), login, "{flags}");
        }
    }
    site.run(&format!("schema list --command-config file --registry {url}/other")).prints("");
    assert_eq!(logins.try_iter().count(), 0);
}

#[test]
fn the_brokers_login_goes_to_their_own_registry_and_no_other_clusters() {
    let (site, other) = (Site::start(), Site::start());
    let trusted = [&site, &other].map(|it| fs::read_to_string(it.path("ca.pem")).unwrap());
    site.write("ca.pem", &trusted.concat());
    site.write("file", &admin(&site, "SASL_SSL"));
    // Both nodes would accept the password.
    for (name, node, code, text) in [("own", &site, 0, ""), ("other", &other, 1, "401")] {
        let registry = format!("--registry https://{}/registry", node.http());
        site.run(&format!("cluster import {name} file {registry}")).prints("added");
        site.run(&format!("schema list --cluster {name}")).ends(code, text);
        site.run(&format!("schema list --command-config file {registry}")).ends(code, text);
    }
}

#[test]
fn client_credentials_are_used_and_imported() {
    let site = Site::start();
    let token = fs::read_to_string(site.path("token")).unwrap();
    let (url, logins) = recorder(format!(r#"{{"access_token":"{}"}}"#, token.trim()));
    let text = format!(
        "bootstrap.servers={}\nsecurity.protocol=SASL_SSL\nssl.ca.location=ca.pem\n\
         sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={url}\n\
         sasl.jaas.config=M required clientId=app clientSecret=hunter2 extension_pool=a;",
        site.address("SASL_SSL")
    );
    site.write("file", &text);
    site.run("topic create t --command-config file").prints("created");
    site.run("cluster import robot file").prints("robot.oauth.secret");
    site.run("topic delete t --cluster robot").prints("deleted");
    site.run("schema list --cluster robot").prints("");
    assert!(logins.try_iter().all(|login| login == "app:hunter2"));

    site.write("file", &format!("{text}\nsasl.login.callback.handler.class=a.Handler"));
    site.run("topic list --command-config file").ends(1, "a.Handler is not supported");
    site.run("cluster import custom file").ends(1, "a.Handler is not supported");
    site.run("topic list --command-config file --token-file token").prints("");
}
