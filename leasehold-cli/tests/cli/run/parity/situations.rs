//! The situations in which `run` must behave as flock(1) does.

use super::Situation;
use crate::pty::{INTERRUPT, QUIT, SUSPEND};

pub(super) const ALL: &[Situation] = &[
    // Inherited state.
    Situation {
        name: "exit code",
        caller: "$LOCK sh job; say $?",
        job: "exit 7",
        keys: None,
        expected: "7;",
    },
    Situation {
        name: "default signals",
        caller: "$LOCK env --list-signal-handling true 2>> log; say $?",
        job: "",
        keys: None,
        expected: "0;",
    },
    Situation {
        name: "all signals ignored",
        caller: "env --ignore-signal $LOCK env --list-signal-handling true 2>> log",
        job: "",
        keys: None,
        expected: "IGNORE",
    },
    Situation {
        name: "all signals blocked",
        caller: "env --block-signal $LOCK grep SigBlk /proc/self/status >> log",
        job: "",
        keys: None,
        expected: "SigBlk:\tffff",
    },
    Situation {
        name: "ignored SIGPIPE",
        caller: "trap '' PIPE; $LOCK sh job; say $?",
        job: "kill -PIPE $$; say alive",
        keys: None,
        expected: "alive;0;",
    },
    Situation {
        name: "nohup",
        caller: "nohup $LOCK sh job; say $?",
        job: "kill -HUP $$ $PPID; say alive",
        keys: None,
        expected: "alive;0;",
    },
    Situation {
        name: "group, session and terminal",
        caller: "export IDS=$(field 5-8 $$); $LOCK sh job; say $?",
        job: r#"[ "$(field 5-8 $$)" = "$IDS" ] && say same"#,
        keys: None,
        expected: "same;0;",
    },
    Situation {
        name: "umask, limits and priority",
        caller: "umask 027; ulimit -Sn 200; nice $LOCK sh job",
        job: "say $(umask; ulimit -n; nice; cat /proc/$$/limits)",
        keys: None,
        expected: "0027 200",
    },
    Situation {
        name: "order of the environment",
        caller: "env Z_=1 A_=2 $LOCK env | grep '^._=' >> log",
        job: "",
        keys: None,
        expected: "Z_=1;A_=2;",
    },
    Situation {
        name: "extra descriptors",
        caller: "$LOCK sh job 3>> log 9<<< text",
        job: "cat <&9 >&3",
        keys: None,
        expected: "text;",
    },
    Situation {
        name: "closed stdout",
        caller: "$LOCK sh job >&-",
        job: "echo text || say closed",
        keys: None,
        expected: "closed;",
    },
    // Pipelines and descendants.
    Situation {
        name: "middle of a pipeline",
        caller: "echo text | $LOCK tr a-z A-Z | cat >> log",
        job: "",
        keys: None,
        expected: "TEXT;",
    },
    Situation {
        name: "reader exits",
        caller: "$LOCK yes | head -1; say ${PIPESTATUS[*]}",
        job: "",
        keys: None,
        expected: "141 0;",
    },
    Situation {
        name: "substitutions",
        caller: "say $($LOCK echo a) $(cat <($LOCK cat <(echo b)))",
        job: "",
        keys: None,
        expected: "a b;",
    },
    Situation {
        name: "make -j",
        caller: r"printf 'all: a b c\na b c:\n\t+$(LOCK) sh job\n' > Makefile
            MAKEFLAGS= make -j3; say $?",
        job: "say in; echo 'x:;@:' | make -sf - 2>> log; say out",
        keys: None,
        expected: "in;out;in;out;in;out;0;",
    },
    Situation {
        name: "setsid",
        caller: "$LOCK setsid sh job; say $?",
        job: "lock_state; exit 3",
        keys: None,
        expected: "held;3;",
    },
    Situation {
        name: "setsid under job control",
        caller: "set -m; $LOCK setsid sh job; say $?",
        job: "lock_state; exit 3",
        keys: None,
        expected: "held;3;",
    },
    Situation {
        name: "daemon",
        caller: "$LOCK setsid -f sh job; say $?; started; touch go; await gone pid",
        job: "idle; say alive",
        keys: None,
        expected: "0;alive;",
    },
    Situation {
        name: "background child",
        caller: "$LOCK sh -c 'sh job &'; say $?; started; touch go; await gone pid",
        job: "idle; say alive",
        keys: None,
        expected: "0;alive;",
    },
    Situation {
        name: "sibling of a killed command",
        caller: "sh job & started; $LOCK sh -c 'kill $$'; say $?; touch go; wait",
        job: "idle; say alive",
        keys: None,
        expected: "143;alive;",
    },
    // Signals from other processes.
    Situation {
        name: "SIGTERM to the wrapper",
        caller: "start_job; kill $!; wait $!; say $?; check_fate",
        job: "echo killed > fate; idle; echo survived > fate",
        keys: None,
        expected: "143;documented fate;",
    },
    Situation {
        name: "SIGALRM to the wrapper",
        caller: "start_job; kill -ALRM $!; wait $!; say $?; check_fate",
        job: "echo killed > fate; idle; echo survived > fate",
        keys: None,
        expected: "142;documented fate;",
    },
    Situation {
        name: "SIGKILL to the command",
        caller: "start_job; kill -KILL $(cat pid); wait $!; say $?",
        job: "idle",
        keys: None,
        expected: "137;",
    },
    Situation {
        name: "SIGUSR1 to the command",
        caller: "start_job; kill -USR1 $(cat pid); end_count",
        job: "count USR1",
        keys: None,
        expected: "got USR1;end;",
    },
    Situation {
        name: "SIGTERM to the wrapper's children",
        caller: "start_job; pkill -P $!; end_count",
        job: "count TERM",
        keys: None,
        expected: "got TERM;end;",
    },
    Situation {
        name: "SIGTERM to the group",
        caller: "start_job; kill -TERM -$!; end_count",
        job: "count TERM",
        keys: None,
        expected: "got TERM;end;",
    },
    Situation {
        name: "SIGHUP to the group",
        caller: "start_job; kill -HUP -$!; end_count",
        job: "count HUP",
        keys: None,
        expected: "got HUP;end;",
    },
    Situation {
        name: "real-time signal to the group",
        caller: "start_job; kill -37 -$!; end_count",
        job: "count 37",
        keys: None,
        expected: "got 37;end;",
    },
    Situation {
        name: "SIGKILL to the group",
        caller: "start_job; kill -KILL -$!; wait $!; say $?; await gone pid",
        job: "idle; say alive",
        keys: None,
        expected: "137;finished",
    },
    Situation {
        name: "SIGSTOP to the group",
        caller: "start_job; kill -STOP -$!; await stopped pid; await stopped locker; lock_state
            touch go; kill -CONT -$!; await gone locker",
        job: "idle; say resumed",
        keys: None,
        expected: "held;resumed;",
    },
    Situation {
        name: "SIGTSTP to the group",
        caller: "start_job; kill -TSTP -$!; await stopped pid; await stopped locker; lock_state
            touch go; kill -CONT -$!; await gone locker",
        job: "idle; say resumed",
        keys: None,
        expected: "held;resumed;",
    },
    Situation {
        name: "SIGSTOP to the command",
        caller: "start_job; kill -STOP $(cat pid); await stopped pid; lock_state
            stopped locker; say $?
            touch go; kill -CONT $(cat pid); wait",
        job: "idle",
        keys: None,
        expected: "held;1;",
    },
    Situation {
        name: "SIGTSTP to the wrapper",
        caller: "start_job; kill -TSTP $!; await stopped locker; touch go; await gone pid
            kill -CONT $!; await gone locker",
        job: "idle; say alive",
        keys: None,
        expected: "alive;",
    },
    Situation {
        name: "kill 0",
        caller: "trap 'say caller' TERM; $LOCK sh job; say $?",
        job: "kill 0",
        keys: None,
        expected: "caller;143;",
    },
    Situation {
        name: "timeout",
        // If the signal arrives before `timeout` has returned from `fork`, it exits without its child.
        caller: "timeout 60 $LOCK sh job & started; await asleep $!; kill -ALRM $!; wait $!; say $?
            await gone pid",
        job: "idle",
        keys: None,
        expected: "124;",
    },
    Situation {
        name: "stopped job whose shell dies",
        caller: "(set -m; $LOCK sh job & echo $! > locker; started; kill -TSTP -$!
            set +m; await stopped pid; await stopped locker; kill -KILL $BASHPID)
            await gone pid",
        job: "trap 'say hangup; exit' HUP; idle",
        keys: None,
        expected: "hangup;",
    },
    // Prompts.
    Situation {
        name: "prompt",
        caller: "$LOCK sh job; say $?",
        job: "press; read answer; say $answer",
        keys: Some(&["yes\n"]),
        expected: "yes;0;",
    },
    Situation {
        name: "prompt in an interactive substitution",
        caller: "HISTFILE= bash --norc -ic 'x=$($LOCK sh job); true'",
        job: "press; read answer < /dev/tty; say $answer",
        keys: Some(&["yes\n"]),
        expected: "yes;",
    },
    Situation {
        name: "prompt in a pipeline that ignores SIGTTIN",
        caller: "trap '' TTIN TTOU; $LOCK sh job | cat",
        job: "press; read answer < /dev/tty; say $answer",
        keys: Some(&["yes\n"]),
        expected: "yes;",
    },
    Situation {
        name: "password prompt",
        caller: "x=$($LOCK sh job < /dev/null)",
        job: "stty -echo < /dev/tty; say $?; press; read answer < /dev/tty; say $answer",
        keys: Some(&["yes\n"]),
        expected: "0;yes;",
    },
    Situation {
        name: "pager",
        caller: "$LOCK sh job | { started; press; read answer < /dev/tty; say $answer
            touch go; }",
        job: "idle",
        keys: Some(&["yes\n"]),
        expected: "yes;",
    },
    Situation {
        name: "caller reads beside the command",
        caller: "$LOCK sh job < /dev/tty & started
            press; read answer < /dev/tty; say $answer; touch go; wait",
        job: "idle",
        keys: Some(&["yes\n"]),
        expected: "yes;",
    },
    Situation {
        name: "nested interactive shell",
        caller: "HISTFILE= $LOCK bash --norc -ic 'sh job; true'; sh job",
        job: "press; read answer < /dev/tty; say $answer",
        keys: Some(&["yes\n", "no\n"]),
        expected: "yes;no;",
    },
    // Keyboard signals and job control.
    Situation {
        name: "Ctrl-C",
        caller: "trap 'say caller' INT; (started
            await grep -q sleep /proc/$(cat pid)/comm; press) &
            $LOCK sh job; say $?",
        job: "ready; exec sleep 60",
        keys: Some(&[INTERRUPT]),
        expected: "caller;130;",
    },
    Situation {
        name: "trapped Ctrl-C",
        caller: "trap : INT; (trap '' INT; started; press; end_count) & locked; wait",
        job: "count INT",
        keys: Some(&[INTERRUPT]),
        expected: "got INT;end;",
    },
    Situation {
        name: "Ctrl-Backslash",
        caller: "trap 'say caller' QUIT; (started
            await grep -q sleep /proc/$(cat pid)/comm; press) &
            $LOCK sh job; say $?",
        job: "ready; exec sleep 60",
        keys: Some(&[QUIT]),
        expected: "caller;131;",
    },
    Situation {
        name: "trapped Ctrl-Backslash",
        caller: "trap : QUIT; (trap '' QUIT; started; press; end_count) & locked; wait",
        job: "count QUIT",
        keys: Some(&[QUIT]),
        expected: "got QUIT;end;",
    },
    Situation {
        name: "Ctrl-C in a loop",
        caller: "trap : INT; (started; await grep -q sleep /proc/$(cat pid)/comm; press) &
            bash -c 'for i in 1 2; do $LOCK sh job; done'; say $?",
        job: "say round; ready; exec sleep 60",
        keys: Some(&[INTERRUPT]),
        expected: "round;130;",
    },
    Situation {
        name: "resize",
        caller: "(started; stty cols 99 < /dev/tty; end_count) & locked; wait",
        job: "count WINCH",
        keys: Some(&[]),
        expected: "got WINCH;end;",
    },
    Situation {
        name: "Ctrl-Z",
        caller: "set -m; $LOCK sh job
            say $?; await stopped pid; lock_state; touch go; fg; say $?",
        job: "ready; press; await test -e go; say resumed",
        keys: Some(&[SUSPEND]),
        expected: "148;held;resumed;0;",
    },
    Situation {
        name: "Ctrl-Z in a pipeline",
        caller: "set -m; $LOCK sh job | cat
            say $?; await stopped pid; lock_state; touch go; fg; say $?",
        job: "ready; press; await test -e go; say resumed",
        keys: Some(&[SUSPEND]),
        expected: "148;held;resumed;0;",
    },
    Situation {
        name: "Ctrl-Z without stdin",
        caller: "set -m; $LOCK sh job < /dev/null
            say $?; await stopped pid; lock_state; touch go; fg; say $?",
        job: "ready; press; await test -e go; say resumed",
        keys: Some(&[SUSPEND]),
        expected: "148;held;resumed;0;",
    },
    Situation {
        name: "Ctrl-Z and bg",
        caller: "set -m; $LOCK sh job
            say $?; await stopped pid; touch go; bg; wait",
        job: "ready; press; await test -e go; say resumed",
        keys: Some(&[SUSPEND]),
        expected: "148;resumed;",
    },
    Situation {
        name: "Ctrl-Z without job control",
        caller: "$LOCK sh job; say $?",
        job: "press; press; read answer < /dev/tty; say $answer",
        keys: Some(&[SUSPEND, "yes\n"]),
        expected: "yes;0;",
    },
    Situation {
        name: "read in the background",
        caller: "set -m; $LOCK sh job & wait $!; say $?; await stopped pid; press; fg; say $?",
        job: "ready; read answer; say $answer",
        keys: Some(&["yes\n"]),
        expected: "149;yes;0;",
    },
    Situation {
        name: "write in the background",
        caller: "set -m; stty tostop; $LOCK sh job & wait $!; say $?
            await stopped pid; fg; say $?",
        job: "ready; echo text",
        keys: Some(&[]),
        expected: "150;0;",
    },
];
