//! What is typed and what is told: usage, places, formats.

use crate::support::{Place, broken_pipe};
use leasehold_test::Port;

#[test]
fn this_machine_only_is_said_once_with_the_directory() {
    let place = Place::local();
    let done = place.run(&[], "true").done();
    assert_eq!(done.err.lines().count(), 1, "{done:?}");
    assert!(
        done.err.contains("not shared with other hosts or users"),
        "{done:?}"
    );
    assert!(
        done.err.contains(place.file("locks").to_str().unwrap()),
        "{done:?}"
    );
}

#[test]
fn a_local_url_is_silent() {
    let place = Place::local();
    let url = format!("local:{}", place.file("others").display());
    let done = place.done(&["--url", &url, "run", "job", "--", "true"]);
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
    assert!(place.file("others").exists());
    let nested = [
        "--url",
        &url,
        "run",
        "job",
        "--",
        "sh",
        "-c",
        "$LEASEHOLD ls",
    ];
    let done = place.done(&nested);
    assert!(done.out.starts_with("job: held"), "{done:?}");
}

#[test]
fn without_a_url_the_command_gets_none() {
    let done = Place::local().run(&[], "echo ${LEASEHOLD_URL-none}").done();
    assert_eq!(done.out, "none\n");
}

#[test]
fn what_cannot_work_gives_64() {
    let place = Place::local();
    for line in [
        "",
        "frobnicate",
        "run",
        "run job true",
        "run {x -- true",
        "run --ttl 100ms job -- true",
        "run --ttl 3s --grace 1500ms job -- true",
        "run --lease 1s --ttl 1s job -- true",
        "run --lease 0s job -- true",
        "run -E 256 job -- true",
        "run -n --wait 1s job -- true",
        "status {}",
        "acquire job",
        "acquire job --lease 1ms",
        "renew job --hold me",
        "renew job --hold 00000000-0000-4000-8000-000000000000:1 --lease 0s",
        "release job",
        "release {x --hold 00000000-0000-4000-8000-000000000000:1",
        "wait job -n",
        "unlock job",
        "--require-distributed run job -- true",
        "--url local: --require-distributed ls",
        "--url http://127.0.0.1 ls",
        "--url= ls",
    ] {
        let words: Vec<&str> = line.split_whitespace().collect();
        let done = place.done(&words);
        assert_eq!(done.code, 64, "{line}: {done:?}");
        assert!(!done.err.is_empty(), "{line}: {done:?}");
    }
    assert!(!place.file("locks").exists(), "something was touched");
}

#[test]
fn help_and_version_give_0() {
    let place = Place::local();
    for line in [
        "--help",
        "--version",
        "run --help",
        "status -h",
        "man",
        "completions zsh",
    ] {
        let words: Vec<&str> = line.split_whitespace().collect();
        let done = place.done(&words);
        assert_eq!((done.code, done.err.as_str()), (0, ""), "{line}");
        assert!(!done.out.contains("supervise"), "{line}: {}", done.out);
    }
    assert!(!place.file("locks").exists());
}

#[test]
fn completions_are_for_each_shell_and_sound() {
    let place = Place::local();
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let done = place.done(&["completions", shell]);
        assert_eq!((done.code, done.err.as_str()), (0, ""), "{shell}");
        assert!(done.out.contains("conflict-exit-code"), "{shell}");
    }
    let script = "eval \"$($LEASEHOLD completions bash)\"; COMP_WORDS=(leasehold st); \
                  COMP_CWORD=1; _leasehold leasehold st leasehold; echo ${COMPREPLY[@]}";
    let mut bash = std::process::Command::new("bash");
    place.settle(&mut bash);
    let done = crate::support::Running::spawn(bash.args(["-c", script])).done();
    assert_eq!(done.out, "status\n", "{done:?}");
}

#[test]
fn the_manual_has_a_page_for_each_subcommand() {
    let place = Place::local();
    let main = place.done(&["man"]);
    assert!(
        main.out.contains(".SH \"EXIT STATUS\"") && main.out.contains("\n\\fB76\\fR\n"),
        "{main:?}"
    );
    for subcommand in [
        "run",
        "status",
        "ls",
        "wait",
        "unlock",
        "completions",
        "man",
    ] {
        let page = place.done(&["man", subcommand]);
        let title = format!(".TH leasehold-{subcommand} 1");
        assert!(page.out.contains(&title), "{page:?}");
        assert!(
            main.out.contains(&format!("leasehold\\-{subcommand}(1)")),
            "{main:?}"
        );
    }
    assert_eq!(place.done(&["man", "supervise"]).code, 64);
}

#[test]
fn a_url_may_stand_in_a_file() {
    use std::os::unix::fs::PermissionsExt;
    let place = Place::local();
    let closed = Port::reserve();
    let address = format!("127.0.0.1:{}", closed.number());
    let file = place.file("url");
    let path = file.to_str().unwrap();
    let elsewhere = format!("local:{}\n", place.file("others").display());
    std::fs::write(&file, elsewhere).unwrap();
    let mut command = place.leasehold(&["--url-file", path, "ls"]);
    // It comes before the environment.
    let command = command.env("LEASEHOLD_URL", format!("redis://{address}"));
    let done = crate::support::Running::spawn(command).done();
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
    assert!(place.file("others").exists() && !place.file("locks").exists());

    std::fs::write(&file, format!("redis://:sesame@{address}\n")).unwrap();
    for (mode, told) in [(0o600, false), (0o640, false), (0o644, true)] {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        let done = place.done(&["ls", "--url-file", path]);
        assert_eq!(done.code, 69, "{done:?}");
        assert_eq!(
            done.err.contains("world-readable"),
            told,
            "{mode:o}: {done:?}"
        );
        assert!(!done.err.contains("sesame"), "{done:?}");
    }
    let two_lines = format!("redis://:sesame@{address}\nmore\n");
    for content in ["", "\n", &two_lines, "sesame@h"] {
        std::fs::write(&file, content).unwrap();
        let done = place.done(&["ls", "--url-file", path]);
        assert_eq!(done.code, 64, "{content:?}: {done:?}");
        assert!(!done.err.contains("sesame"), "{content:?}: {done:?}");
    }
    assert_eq!(place.done(&["ls", "--url-file", "/no/such/file"]).code, 64);
    let mut unnamed = place.leasehold(&["ls"]);
    let unnamed = crate::support::Running::spawn(unnamed.env("LEASEHOLD_URL_FILE", "")).done();
    assert_eq!(unnamed.code, 64, "{unnamed:?}");
    assert_eq!(
        place
            .done(&["ls", "--url-file", path, "--url", "local:"])
            .code,
        64
    );
}

#[test]
fn a_command_without_its_hyphens_is_told_where_they_stand() {
    let place = Place::local();
    for line in ["run job true", "run job sh -c true", "run job"] {
        let words: Vec<&str> = line.split(' ').collect();
        let done = place.done(&words);
        assert_eq!(done.code, 64, "{line}: {done:?}");
        assert!(done.err.contains("run NAME -- CMD"), "{line}: {done:?}");
    }
    let other = place.done(&["status", "a", "b"]);
    assert!(!other.err.contains("-- CMD"), "{other:?}");
    assert!(
        place
            .done(&["man", "run"])
            .out
            .contains("<NAME>... \\-\\- <CMD>")
    );
}

#[test]
fn a_lease_of_zero_is_what_is_wrong_with_it() {
    let words = ["run", "--lease", "0s", "job", "--", "true"];
    let done = Place::local().done(&words);
    assert_eq!(done.code, 64, "{done:?}");
    assert!(!done.err.contains("--min-hold"), "{done:?}");
}

#[test]
fn unlock_without_force_says_what_it_does() {
    let done = Place::local().done(&["unlock", "job"]);
    assert!(done.err.contains("--force"), "{done:?}");
}

#[test]
fn a_server_that_cannot_be_reached_gives_69_and_runs_nothing() {
    let place = Place::local();
    let closed = Port::reserve();
    let url = &format!("redis://127.0.0.1:{}", closed.number());
    let done = place.done(&["--url", url, "run", "job", "--", "touch", "ran"]);
    assert_eq!(done.code, 69, "{done:?}");
    assert!(!place.file("ran").exists() && !place.file("locks").exists());
    assert_eq!(place.done(&["--url", url, "status", "job"]).code, 69);
}

#[test]
fn free_and_held_differ_in_code_and_json() {
    let place = Place::local();
    let free = place.done(&["status", "job", "--json"]);
    assert_eq!(free.code, 1);
    assert_eq!(free.out, "{\"held\":false,\"name\":\"job\"}\n");
    let held = place
        .run(&[], "$LEASEHOLD status job --json; $LEASEHOLD ls --json")
        .done();
    let lines: Vec<serde_json::Value> = held
        .out
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines[0]["held"], true, "{held:?}");
    assert_eq!(lines[0]["holders"][0]["count"], 1);
    let left = lines[0]["remaining_ms"].as_u64().unwrap();
    assert!((20_000..=30_000).contains(&left), "{left}");
    assert_eq!(lines[1].as_array().unwrap().len(), 1);
    assert_eq!(lines[1][0]["name"], "job");
}

#[test]
fn ls_is_sorted_and_takes_a_pattern() {
    let place = Place::local();
    let script = "$LEASEHOLD run b:2 -- $LEASEHOLD run a:1 -- sh -c \
                  '$LEASEHOLD ls; echo; $LEASEHOLD ls \"a*\"; echo; $LEASEHOLD ls c'";
    let done = place.run(&[], script).done();
    let names: Vec<&str> = done
        .out
        .lines()
        .map(|line| line.split(": held").next().unwrap())
        .collect();
    assert_eq!(names, ["a:1", "b:2", "job", "", "a:1", ""], "{done:?}");
}

#[test]
fn a_name_cannot_steer_the_terminal() {
    let done = Place::local().done(&["status", "a\x1b[2Jb"]);
    assert_eq!(done.out, "a\\u{1b}[2Jb: free\n");
}

#[test]
fn output_that_nobody_reads_ends_a_command_quietly() {
    let place = Place::local();
    let url = format!("local:{}", place.file("locks").display());
    for line in ["status job", "ls --json", "unlock job --force"] {
        let writer = broken_pipe();
        let words: Vec<&str> = line.split(' ').collect();
        let mut command = place.leasehold(&words);
        command.env("LEASEHOLD_URL", &url).stdout(writer);
        let done = crate::support::Running::spawn(&mut command).done();
        assert_eq!((done.code, done.err.as_str()), (141, ""), "{line}");
    }
}

#[test]
fn who_kills_all_leaseholds_by_name_spares_the_supervisor() {
    let done = Place::local().run(&[], "cat /proc/$PPID/comm").done();
    assert_eq!(done.out, "hold-supervisor\n");
}

#[test]
fn a_surviving_grandchild_keeps_the_lock_of_this_machine() {
    let place = Place::local();
    let done = place
        .run(&[], "sleep 60 >/dev/null 2>&1 & echo $! > child")
        .done();
    assert_eq!(done.code, 0, "{done:?}");
    let child = place.read("child");
    assert!(crate::support::alive(&child));
    assert!(!place.is_free("job"));
    assert_eq!(place.run(&["-n"], "true").done().code, 75);
    crate::support::kill("TERM", &child);
    crate::support::eventually("a free lock", || place.is_free("job"));
}
