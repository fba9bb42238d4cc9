name: Peers
description: Installs the languages of Apache's servers and clients.

inputs:
  all:
    description: Also install Python, Node.js and Rust, for the official gRPC clients. That needs rustup.
    default: "false"

runs:
  using: composite
  steps:
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: "25"
    - uses: stCarolas/setup-maven@v5
      with:
        maven-version: 3.10.3
    - if: inputs.all == 'true'
      uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - if: inputs.all == 'true'
      uses: actions/setup-node@v4
      with:
        node-version: "26"
    - if: inputs.all == 'true'
      shell: bash
      run: rustup default 1.100
