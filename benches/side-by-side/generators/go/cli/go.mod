module jangbu/benches/cli

go 1.27
