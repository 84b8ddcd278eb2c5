module jangbu/benches/cli

go 1.26.0
