# What the scripts in this folder share. They run at the top of the repository.
cd "$(dirname "$0")/.."
python=.venv/bin/python

# step COMMAND...: run a command, and report its duration.
step() {
    local started=$SECONDS status=0
    "$@" || status=$?
    echo "CI: $* took $((SECONDS - started)) s, with status $status; $SECONDS s since the start"
    return "$status"
}

# steps COMMAND...: run each command line, also after a failure. Fail if one of them has failed.
steps() {
    local line failed=()
    for line in "$@"; do
        eval "step $line" || failed+=("$line")
    done
    for line in "${failed[@]}"; do
        echo "CI: FAILED: $line"
    done
    [ ${#failed[@]} = 0 ]
}

# together FIRST SECOND: run two commands at the same time. Both run to their end, so that a
# failure leaves no process behind.
together() {
    local output first status=0
    output=$(mktemp)
    $1 >"$output" 2>&1 &
    first=$!
    $2 || status=$?
    wait "$first" || status=$?
    cat "$output"
    rm "$output"
    return "$status"
}

# slow_tier_of COMMIT: print the tier of slow tests that this commit hash selects.
slow_tier_of() {
    echo "slow-$((16#${1:0:7} % 5 + 1))"
}
