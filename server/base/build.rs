//! Compiles the `.proto` files without needing `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let files = [
        "proto/admin.proto",
        "proto/backup.proto",
        "proto/consensus.proto",
        "proto/get.proto",
        "proto/health.proto",
        "proto/links.proto",
        "proto/metadata.proto",
        "proto/partition.proto",
        "proto/peer.proto",
        "proto/recovery.proto",
        "proto/remote.proto",
        "proto/share.proto",
    ];
    let descriptors = protox::compile(files, ["proto"])?;
    prost_build::Config::new()
        .btree_map(["."])
        .bytes([".jangbu.peer", ".jangbu.get", ".jangbu.consensus.Checkpoint.machine"])
        .skip_debug([".jangbu.metadata.Credential", ".jangbu.remote.Point"])
        .compile_fds(descriptors)?;
    Ok(())
}
