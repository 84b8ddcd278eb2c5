//! Which passwords the authenticator accepts, and what it reveals about users.

use super::*;

fn with_bootstrap(text: &str) -> Authenticator {
    let config = Config { bootstrap_user: Some(text.into()), ..Config::default() };
    Authenticator::load(&config, &Arc::default()).unwrap()
}

fn only(name: &str, password: &str) -> Users {
    let sha512 = Some(Credential::from_password(scram::Mechanism::Sha512, password));
    [(name.to_owned(), User { sha512, ..User::default() })].into()
}

#[tokio::test]
async fn the_bootstrap_user_is_accepted_only_until_the_cluster_has_a_user() {
    let authenticator = with_bootstrap("admin:first");
    let login = async |users| authenticator.password(&users, "admin", "first").await;
    assert_eq!(login(Users::new()).await, Ok(Principal::user("admin")));
    assert_eq!(login(only("admin", "changed")).await, Err(Error::Credentials));
    assert_eq!(login(only("other", "first")).await, Err(Error::Credentials));
    authenticator.retire_bootstrap();
    assert_eq!(login(Users::new()).await, Err(Error::Credentials));
}

#[tokio::test]
async fn a_password_is_valid_only_for_its_own_user() {
    let (authenticator, users) = (with_bootstrap("admin:first"), only("alice", "secret"));
    let login = async |name, password| authenticator.password(&users, name, password).await;
    assert_eq!(login("alice", "secret").await, Ok(Principal::user("alice")));
    for (name, password) in [("bob", "secret"), ("alice", "secret\0"), ("alice", ""), ("", "")] {
        assert_eq!(login(name, password).await, Err(Error::Credentials), "{name:?}");
    }
}

#[test]
fn an_unknown_user_has_a_stable_salt_like_a_real_one() {
    let (authenticator, users) = (with_bootstrap("admin:first"), only("alice", "secret"));
    let of = |name| authenticator.credential(&users, name, scram::Mechanism::Sha512);
    let (real, mock) = (of("alice"), of("bob"));
    assert_eq!((mock.salt.len(), mock.iterations), (real.salt.len(), real.iterations));
    assert_eq!(mock.salt, of("bob").salt);
    assert_ne!(mock.salt, of("carol").salt);
}

#[tokio::test]
async fn a_bootstrap_file_is_read_as_editors_save_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("user");
    let text = "\u{feff}admin:pässword\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16[..]] {
        std::fs::write(&path, bytes).unwrap();
        let config = Config { bootstrap_user_file: Some(path.clone()), ..Config::default() };
        let authenticator = Authenticator::load(&config, &Arc::default()).unwrap();
        assert!(authenticator.password(&Users::new(), "admin", "pässword").await.is_ok());
    }
}

#[tokio::test]
async fn tokens_are_refused_without_a_key_set() {
    assert!(matches!(with_bootstrap("a:b").token("a.b.c").await, Err(Error::Token(_))));
}
