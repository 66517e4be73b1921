# Targets install missing packages with scripts/setup. CI uses the same targets.
SHELL := /bin/bash
.DEFAULT_GOAL := help

.PHONY: help setup setup-prebuilt run cluster image package release release-check check lint fmt doc docs bench bench-kafka bench-scale clean
.PHONY: compat chaos chaos-deletions drill upgrade containers tutorial soak sim sim-claims
.PHONY: test test-quick test-rust test-programs test-manual test-clients test-object-store test-monitoring test-console test-drill test-chaos

help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-18s %s\n", $$1, $$2}'

setup: ## Install the build dependencies, and compile RocksDB as a static library
	@scripts/setup

# Sufficient for binaries that stay on this machine.
setup-prebuilt:
	@scripts/setup --prebuilt

run: setup-prebuilt ## Build and start a standalone node on 127.0.0.1:9092, with a schema registry on port 8081
	@scripts/build
	@target/debug/strom standalone --data-dir data/standalone

SCHEMA_REGISTRY_PORT ?= 8081
cluster: setup-prebuilt ## Build and start controllers, brokers and gateways as separate processes
	@scripts/build
	@STROM_BIN=target/debug/strom scripts/cluster up --dir data/cluster --schema-registry $(SCHEMA_REGISTRY_PORT)

image: ## Build the container image strom:latest (BASE_IMAGE=… sets the base, ARCH=amd64|arm64 the architecture)
	@scripts/image

package: ## Build a Debian package and a tar archive in target/package (ARCH=amd64|arm64)
	@scripts/package

release: ## Build and test the packages, the image and the chart for amd64 and arm64 in target/dist
	@scripts/release

release-check: ## Run all checks of a release that have not passed yet. ARGS=--list shows their states
	@exec scripts/release-check $(ARGS)

check: setup-prebuilt ## Format and lint the code, and run the tests that belong to your change
	@scripts/check

test: setup-prebuilt ## Run the Rust, client, object store, monitoring and console tests, and a short chaos test
	@scripts/test

test-quick: setup-prebuilt ## Run `make test` without its slowest tests
	@scripts/test quick

test-rust: setup-prebuilt ## Run the unit and integration tests, and the examples in comments
	@scripts/test rust doc

test-programs: setup-prebuilt ## Run all other stages of `make test`
	@scripts/test programs

test-manual: setup-prebuilt ## Run the commands of the README and the tutorial, and check the links of the manual's site
	@scripts/test manual

test-clients: setup-prebuilt ## Run the short tests with Kafka clients
	@scripts/test clients

test-object-store: setup-prebuilt ## Test the object store and backups with real S3 servers
	@scripts/test object-store

test-monitoring: setup-prebuilt ## Test the alerts and dashboards with Prometheus
	@scripts/test monitoring

test-console: setup-prebuilt ## Test the console's pages in Chromium
	@scripts/test console

test-drill: setup-prebuilt ## Cause three incidents, and check that the tools name their causes
	@scripts/test drill

test-chaos: setup-prebuilt ## Run many features at once under faults, for one short seed
	@scripts/test chaos

SEEDS ?= 500
sim: setup-prebuilt ## Run the deterministic simulator with SEEDS seeds (default: 500)
	@cargo sim --seeds $(SEEDS)

sim-claims: setup-prebuilt ## Check that the simulator finds all mutants that it claims to find
	@cargo sim --claims

lint: setup-prebuilt ## Check formatting, clippy, dependencies, shell scripts, Python and workflows, and test scripts/release-check
	cargo fmt --all --check
	cargo clippy --workspace --all-targets --features strom-containers/docker --locked -- -D warnings
	@scripts/lint-dependencies
	@scripts/lint-shell
	@scripts/lint-python
	@scripts/lint-workflows
	@tests/release-check/run

fmt: ## Format the code
	cargo fmt --all

doc: setup-prebuilt ## Build the API documentation, and fail on warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

docs: ## Build the manual as a site in target/site
	@scripts/docs

bench: setup ## Benchmark Strom against a minimal version of its data path
	@scripts/bench
	@scripts/bench 5 1024 3

bench-kafka: setup ## Compare the speed of Strom and Kafka, and draw the chart (40 minutes)
	@cargo build --release --locked -p strom -p strom-bench-limit --bin strom --example clients
	@STROM_BIN=target/release/strom tests/bench/servers/run
	@tests/bench/servers/report --chart docs/concepts/performance.svg

bench-scale: setup ## Measure the limits of large machines, cloud disks and large clusters. ARGS=--help lists the options
	@cargo build --release --locked -p strom -p strom-bench-limit --bin strom --example brokers
	@STROM_BIN=target/release/strom tests/bench/scale/run $(ARGS)

compat: setup-prebuilt ## Test with Kafka clients and tools (Python, kcat, Java, Go, Node.js)
	@tests/compat/run

chaos: setup ## Inject faults into a cluster under load (40 minutes)
	@cargo build --release --locked --bin strom
	@scripts/setup-clients --chaos
	@tests/chaos/run

chaos-deletions: setup ## Test the trash under faults, and clusters that lack one safeguard (needs root)
	@cargo build --release --locked --bin strom
	@scripts/build --profile test --features strom/test-hooks
	@scripts/setup-clients --chaos
	@STROM_BIN=$(CURDIR)/target/release/strom sh -ec 'for feature in careless nearly-full; do \
	  tests/chaos/run everything --seeds 15 --seconds 8 --moments 1 --without network --with $$feature; done'
	@# Only a debug build has assertions. It saturates two cores, so findings about slow nodes last longer.
	@STROM_BIN=$(CURDIR)/target/debug/strom tests/chaos/run everything --seeds 3 --seconds 8 --moments 1 \
	  --without network,mirror,balancer --with nearly-full --settle-limit 300
	@STROM_BIN=$(CURDIR)/target/debug/strom tests/chaos/run trash mutants

drill: setup-prebuilt ## Cause 39 incidents and 3 pairs, and check the findings and their advice (about 40 minutes)
	@scripts/build --profile test
	@scripts/setup-clients --drill
	@STROM_BIN=$(CURDIR)/target/debug/strom tests/drill/run

upgrade: setup-prebuilt ## Test a rolling upgrade from the last release, and the downgrade
	@scripts/upgrade-test

containers: setup ## Test the image with faults, compose files and Testcontainers, and the Helm chart and its operator
	@scripts/container-test

tutorial: ## Run the commands of the README and the tutorial in a copy of the checkout, including their builds
	@tests/manual/run --build

soak: ## Upgrade a release on Kubernetes, and delete pods for an hour (LOAD_IMAGE="kind load image-archive")
	@scripts/soak-test

clean: ## Remove build output and the data of `make run` and `make cluster`
	cargo clean
	rm -rf data
