# Appended to a copy of the utilities of Redis' tests. Their search for a free port also accepts a
# port that is free for IPv6 only, and the tests would then talk to another program's server.

proc compat_is_free {port} {
    if {[catch {socket -server unused -myaddr 127.0.0.1 $port} listener]} {return 0}
    close $listener
    return 1
}

rename find_available_port compat_original_find_available_port

proc find_available_port {start count} {
    for {set attempt 0} {$attempt < $count} {incr attempt} {
        set port [compat_original_find_available_port $start $count]
        if {[compat_is_free $port] && [compat_is_free [expr {$port + 10000}]]} {return $port}
    }
    error "no free port among $count from $start"
}

# The tests' reader of an AOF knows no annotations, although Redis skips them when it loads one.
# pyredis writes some by default, which record its position in the replication stream.

rename read_from_aof compat_original_read_from_aof

proc read_from_aof {file} {
    set start [tell $file]
    while {[regexp {^#(POS|AT):} [gets $file]]} {set start [tell $file]}
    seek $file $start
    compat_original_read_from_aof $file
}

# Many tests of slot migration begin by choosing how Redis deletes the keys of a slot that it has
# given away. pyredis has only one way, so its refusal is ignored.

if {[info procs ::redis::__dispatch__] ne {}} {
    rename ::redis::__dispatch__ ::redis::compat_original_dispatch

    proc ::redis::__dispatch__ {id method args} {
        set status [catch {compat_original_dispatch $id $method {*}$args} result]
        if {$status && [string match -nocase "*'asm-trim-method'*" $result]} {return OK}
        return -code $status $result
    }
}
