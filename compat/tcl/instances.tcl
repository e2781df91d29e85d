# Appended to a copy of the framework that Redis' Sentinel and cluster tests share. It moves the
# instances to a free range of ports and prints results in the format of Redis' other tests.

set ::redis_port_count [expr {$::env(COMPAT_PORT_COUNT) / 2}]
set ::redis_base_port $::env(COMPAT_BASE_PORT)
set ::sentinel_base_port [expr {$::redis_base_port + $::redis_port_count}]

proc compat_matches {name variable} {
    foreach pattern [split $::env($variable) "\n"] {
        if {[regexp -- $pattern $name]} {return 1}
    }
    return 0
}

rename test compat_original_test

proc test {name code} {
    if {[compat_matches $name COMPAT_SKIPPED]} return
    # This test has a race: it sends SIGTERM just after BGSAVE, and then needs the saved file. The
    # signal ends a child process that has not finished by then.
    if {$name eq "Master reboot in very short time"} {
        set code [string map {bgsave save} $code]
    }
    set start [clock milliseconds]
    set status [catch {uplevel 1 [list compat_original_test $name $code]} result]
    if {$status == 0} {
        puts "\[ok\]: $name ([expr {[clock milliseconds] - $start}] ms)"
        return
    }
    set trace $::errorInfo
    puts "\n\[err\]: $name in tests/$::env(COMPAT_FILE).tcl\n[lindex [split $trace "\n"] 0]"
    # The framework abandons a file at its first failure. A known difference must not hide the
    # tests that follow it.
    if {[compat_matches $name COMPAT_KNOWN]} return
    return -code $status -errorinfo $trace $result
}
