//! Finds the volumes and config files that a Compose file mounts for Kafka, and chooses the data directory.
//!
//! Invariant: while a volume is mounted for Kafka's data, no data goes to the image's own volume, which may be anonymous.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::bail;
use jangbu_server::config::security::split_list;

use super::{Given, Own, Refusal, Translator};
use crate::serve::variables::IMAGE_DATA;

/// The default `log.dirs` of Confluent's, Bitnami's and Apache's images, and of Kafka itself.
const KAFKA_DATA: [&str; 4] =
    ["/var/lib/kafka/data", "/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];
/// A mount at one of these is not meant for Kafka.
const SYSTEM: [&str; 4] = ["/", "/tmp", "/var", "/var/lib"];
/// Where those images read broker configs.
const PROPERTIES: [&str; 11] = [
    "/mnt/shared/config/server.properties",
    "/etc/kafka/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/docker/server.properties",
    "/etc/kafka/kraft/server.properties",
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/bitnami/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
];

/// What is mounted into the container.
#[derive(Debug, Default)]
pub(in crate::serve::variables) struct Mounts {
    pub(super) points: Vec<PathBuf>,
    /// Whether `/tmp` is a mount other than a tmpfs.
    pub(super) has_tmp_volume: bool,
    /// Those of [`PROPERTIES`] that exist.
    pub(super) properties: Vec<&'static str>,
}

impl Mounts {
    pub(in crate::serve::variables) fn read() -> Self {
        let table = fs::read("/proc/self/mounts").unwrap_or_default();
        let table = String::from_utf8_lossy(&table);
        let points = table.lines().filter_map(|line| line.split(' ').nth(1));
        let is_tmp_volume = |line: &str| {
            let mut fields = line.split(' ').skip(1);
            fields.next() == Some("/tmp") && fields.next() != Some("tmpfs")
        };
        Self {
            has_tmp_volume: table.lines().any(is_tmp_volume),
            points: points.map(|point| PathBuf::from(point.replace("\\040", " "))).collect(),
            properties: PROPERTIES.into_iter().filter(|file| Path::new(file).exists()).collect(),
        }
    }

    fn is_on_volume(&self, dir: &str) -> bool {
        let is_volume =
            |point: &&PathBuf| !SYSTEM.iter().any(|it| point.as_path() == Path::new(it));
        self.points.iter().filter(is_volume).any(|point| Path::new(dir).starts_with(point))
    }
}

pub(super) fn has_store(dir: &Path) -> bool {
    dir.join("store").exists()
}

/// The directory on a volume that Kafka would write to. One that has a node's data comes first.
fn kafkas<'a>(own: &Own, log_dir: Option<&'a str>) -> Option<&'a str> {
    let defaults: [&'a str; 4] = KAFKA_DATA;
    let dirs = log_dir.into_iter().chain(defaults);
    let dirs = dirs.filter(|dir| own.mounts.is_on_volume(dir) && !own.ignores(dir));
    dirs.min_by_key(|dir| !has_store(Path::new(dir)))
}

/// The refusal of a node that stays on the image's volume although Kafka's is mounted.
pub(super) fn unused(own: &Own, log_dir: Option<&str>) -> Option<Refusal> {
    let data = &own.settings.data;
    // A mount at `/tmp` may be scratch space, such as an emptyDir, so it is neither used nor passed over without a word.
    let is_on_tmp = |dir: &&str| {
        own.mounts.has_tmp_volume && Path::new(dir).starts_with("/tmp") && !own.ignores(dir)
    };
    let dir = kafkas(own, log_dir).or(log_dir.filter(is_on_tmp));
    let dir = dir.filter(|dir| !Path::new(dir).starts_with(IMAGE_DATA))?;
    let remedy = match has_store(Path::new(dir)) {
        true => format!("it holds a node's data, so set JANGBU_DATA={dir}"),
        false => format!(
            "copy any data of {} into that volume, and mount it at {IMAGE_DATA} instead",
            data.display()
        ),
    };
    data.starts_with(IMAGE_DATA).then(|| Refusal {
        name: dir.to_owned(),
        reason: format!(
            "is on a volume that the node does not use, and {} may not outlive the container; {remedy}",
            data.display()
        ),
    })
}

impl Translator<'_> {
    pub(super) fn properties(&mut self) {
        let own = self.own;
        for file in own.mounts.properties.iter().filter(|file| !own.ignores(file)) {
            let reason = "is not read; set its configs as variables, such as \
                          KAFKA_LOG_RETENTION_HOURS for log.retention.hours, and remove the file";
            self.refuse(file, reason);
        }
    }

    pub(super) fn data(&mut self) -> anyhow::Result<()> {
        let own = self.own;
        let given = self.take_first(&["log.dirs", "log.dir"]).map(|(_, given)| given);
        let dirs = given.as_ref().map(|given| split_list(&given.value, ',')).unwrap_or_default();
        let first = dirs.first().map(String::as_str);
        match (&given, first) {
            (Some(given), None) => bail!("{} names no directory", given.variable),
            (Some(given), Some(dir)) if own.has_image_data && is_temporary(own, dir) => {
                self.note(given, "would not outlive the container, so a volume is used");
            }
            (Some(given), Some(dir)) => self.log_dirs(given, dir, &dirs)?,
            (None, _) => {}
        }
        if self.translated.settings.contains_key("data") {
            return Ok(());
        }
        match kafkas(own, None).filter(|_| own.has_image_data) {
            Some(dir) => {
                self.refuse_kafkas_data(dir, dir);
                self.set_default("data", dir.to_owned());
            }
            None => self.refusals.extend(unused(own, first)),
        }
        Ok(())
    }

    fn log_dirs(&mut self, given: &Given, first: &str, all: &[String]) -> anyhow::Result<()> {
        if !self.own.fixed.contains_key("data") {
            all.iter().for_each(|dir| self.refuse_kafkas_data(&given.variable, dir));
            if all.len() > 1 {
                self.note(given, "has several directories, and only the first is used");
            }
        }
        self.set("data", given, first)
    }

    fn refuse_kafkas_data(&mut self, name: &str, dir: &str) {
        if Path::new(dir).join("meta.properties").exists() {
            let reason = format!(
                "has Kafka's data ({dir}/meta.properties), which jangbu cannot read; use an empty \
                 volume, and copy the topics with `jangbu link`"
            );
            self.refuse(name, reason);
        }
    }
}

/// Whether `dir` is in the container's own file system. Kafka's examples name a directory below `/tmp`, and its images declare
/// volumes that this image lacks.
fn is_temporary(own: &Own, dir: &str) -> bool {
    let path = Path::new(dir);
    let is_below = |parent: &str| path.starts_with(parent);
    let is_default = ["/var/lib/kafka", "/bitnami"].into_iter().any(is_below) && !has_store(path);
    !own.mounts.is_on_volume(dir) && (is_default || (is_below("/tmp") && !path.exists()))
}
