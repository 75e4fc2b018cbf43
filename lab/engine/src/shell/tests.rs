//! Tests of parsing commands that were pasted from manuals and blogs.

use super::*;

fn command_lines(text: &str) -> Vec<String> {
    split_commands(text).expect(text).into_iter().map(|command| command.line).collect()
}

/// The input of the first command, with `/` between its lines.
fn first_command_input(text: &str) -> Option<String> {
    split_commands(text).expect(text).remove(0).input.map(|lines| lines.join("/"))
}

#[test]
fn commands_are_split_with_any_separator_or_prompt() {
    for text in [
        "put a 1\nget a",
        "\r\n  put a 1\r\n\r\nget a\r\n",
        "put a 1; get a;",
        "put a 1;get a",
        "etcdctl put a 1 && \\\n  etcdctl get a &",
        "put a 1 &&\nget a",
        "$ etcdctl put a 1\nOK\n$ etcdctl get a\na\nit's | 1\n$",
        "etcdctl put a 1\nOK\n$ etcdctl get a\na\n1",
        "etcdctl put a 1\nOK\netcdctl get a",
        "ada@host:~/etcd$ ./etcdctl put a 1\nOK\n[root@host ~]# /usr/bin/etcdctl get a\n1",
        "% coracle ctl put a 1\n❯ sudo -E coracle-ctl get a",
        "PS C:\\etcd> .\\etcdctl.exe put a 1\nOK\n> etcdctl get a",
        "# etcdctl put a 1\nOK\n# ETCDCTL_API=3 etcdctl get a\na\n1",
        "#!/bin/sh\n# etcdctl del a\n# It's easy.\nput a 1 # write | it\n# OK\nget a",
        "export ETCDCTL_API=3\nsudo ETCDCTL_API=3 etcdctl put a 1\nA=b env C='d e' etcdctl get a",
        "$ etcdctl put \\\n>   a \\ \n 1\nOK\n$\u{a0}etcdctl\u{a0}get\u{a0}a\u{200b}",
        "```sh\nput a 1\nget a\n```",
        "HOST=10.0.0.1\nENDPOINTS=$HOST:2379\netcdctl --endpoints=$ENDPOINTS put a 1\n\
         etcdctl --endpoints \"${ENDPOINTS}\" get a",
        "--endpoints=localhost:2379 put a 1\nget a --endpoints https://127.0.0.1:2379",
    ] {
        assert_eq!(command_lines(text), ["put a 1", "get a"], "{text}");
    }
    assert_eq!(command_lines("export ETCDCTL_API=3\n# Nothing else."), [""; 0]);
}

#[test]
fn values_are_preserved_verbatim() {
    for line in [
        r#"put a "x # y; $HOME $(z) | “q” – > &""#,
        r#"put a '{"b": [1, 2], "c": "$d"}'"#,
        r#"put a {"b":1}"#,
        r#"put a "say \"hi\"; ok""#,
        "put a 'two\nlines'",
        "put color #fff",
        "put a #",
        "put price $5",
        "put a \\$b\\;",
        "put a@b 50% x",
        "put a b;c|d",
        "put a http://b/?c=1&d=2#e",
        "put a <b>c</b>",
        "put a it’s",
        "put a –",
        "put -- a --endpoints=localhost:2379",
        "--endpoints node2:2379 get a",
        "ptu a 1",
    ] {
        assert_eq!(command_lines(line), [line]);
    }
}

#[test]
fn typographic_quotes_and_dashes_are_normalized() {
    let words = |text| split_words(&command_lines(text)[0]).unwrap();
    assert_eq!(words("put “a b” ‘it’s’"), ["put", "a b", "it’s"]);
    assert_eq!(words("put a ‘{“b”: 1}’"), ["put", "a", r#"{"b": 1}"#]);
    assert_eq!(
        words("get “” –prefix –w json —sort-by=”KEY”").join(" "),
        "get  --prefix -w json --sort-by=KEY"
    );
}

#[test]
fn variables_map_to_flags_and_local_ports_to_nodes() {
    assert_eq!(
        command_lines("ETCDCTL_USER=a:b etcdctl get a\nget b"),
        ["--user=a:b get a", "get b"]
    );
    assert_eq!(command_lines("export ETCDCTL_WRITE_OUT=json\nget a"), ["--write-out=json get a"]);
    assert_eq!(
        command_lines("get a --endpoints=localhost:2379,127.0.0.1:32379"),
        ["get a --endpoints=node1:2379,node3:2379"]
    );
}

#[test]
fn txn_takes_the_following_lines_as_input() {
    for text in [
        "$ etcdctl txn <<'END'\nmod(\"a\") > \"0\"\n\nput a 1\n\nget a\n\nEND\nSUCCESS\n\nOK",
        "$ etcdctl txn <<EOF\n> mod(\"a\") > \"0\"\n>\n> put a 1\n>\n> get a\n> EOF",
        "./etcdctl txn <<<'mod(\"a\") > \"0\"\n\nput a 1\n\nget a\n\n'\n# FAILURE",
        "txn\nmod(“a”) > “0”\n\nput a 1\n\nget a",
        "-w json txn\r\nmod(\"a\") > \"0\"\r\n\r\nput a 1\r\n\r\nget a\r\n\r\n",
        "etcdctl txn -i\n# compares:\nmod(\"a\") > \"0\"\n\n# success requests (get, put):\n\
         put a 1\n\n# failure requests (get, put):\nget a\n\n# FAILURE\n\n# OK",
        "etcdctl txn --interactive\n\ncompares:\nmod(\"a\") > \"0\"\n\nsuccess requests (get, put, \
         del):\nput a 1\nfailure requests (get, put, del):\nget a\n\nFAILURE\n\na\n1",
    ] {
        assert_eq!(
            first_command_input(text).unwrap(),
            "mod(\"a\") > \"0\"//put a 1//get a/",
            "{text}"
        );
        assert_eq!(command_lines(text).len(), 1, "{text}");
    }
    assert_eq!(first_command_input("txn\n\nput a \"“b”\"\n").unwrap(), "/put a \"“b”\"//");
    assert_eq!(command_lines("txn\n\nput a 1\n\n\nget a"), ["txn", "get a"]);
    assert_eq!(command_lines("txn\n\nput a 1\netcdctl get a"), ["txn", "get a"]);
    assert_eq!(first_command_input("txn\n"), None);
}

#[test]
fn put_and_interactive_watch_take_pasted_input() {
    assert_eq!(first_command_input("put a <<END\n# b\n\n c\nEND").unwrap(), "# b// c");
    assert_eq!(
        first_command_input("$ etcdctl watch -i\n$ watch a\nprogress\nPUT").unwrap(),
        "watch a/progress"
    );
}

#[test]
fn a_partial_transaction_takes_only_its_missing_parts() {
    let mut text = "put a 1\n\n\nget a\n";
    assert_eq!(take_transaction(&mut text, 1), ["put a 1", "", ""]);
    assert_eq!(text, "get a\n");
}

#[test]
fn the_next_command_does_not_wait_for_a_long_running_one() {
    let text = "-w json watch a\nlease keep-alive 1\nlease keep-alive --once 1\nget a && get b &";
    let next: Vec<_> = split_script(text, &Variables::default())
        .unwrap()
        .into_iter()
        .map(|(_, next)| next)
        .collect();
    assert_eq!(
        next,
        [
            Sequencing::Immediately,
            Sequencing::Immediately,
            Sequencing::AfterExit,
            Sequencing::IfSucceeded,
            Sequencing::Immediately
        ]
    );
}

#[test]
fn scripts_that_need_a_real_shell_are_rejected_as_a_whole() {
    for (text, cause) in [
        ("get a | jq .", "pipes"),
        ("get a|sort", "pipes"),
        ("get a |", "pipes"),
        ("echo b | etcdctl put a", "pipes"),
        ("get a || get b", "||"),
        ("get a > file", "redirect"),
        ("get a 2>file", "redirect"),
        ("txn < file", "redirect"),
        ("ID=$(etcdctl lease grant 5", "$(…)"),
        ("ID=$(get a | jq .)", "pipes"),
        ("put a `date`", "$(…)"),
        ("put a b --lease=$ID", "$ID"),
        ("KEY=a; unset KEY; put ${KEY} b", "$KEY"),
        ("curl -L http://localhost:2379/health", "curl"),
        ("docker exec etcd etcdctl get a", "before etcdctl"),
        ("ETCDCTL_API=2 etcdctl ls", "old API"),
        ("ptu b 2", "ptu"),
        ("put a 'b", "close the quote"),
        ("txn <<END\n\nput a 1", "closing line END"),
        ("txn\nmod(\"a\") > \"0\"", "after its comparisons"),
        (&"get a\n".repeat(COMMANDS_MAX), "at most"),
    ] {
        let message = split_commands(&format!("put a 1\n{text}")).expect_err(text);
        assert!(message.contains(cause), "{text}: {message}");
    }
}

#[test]
fn parsing_any_prefix_or_suffix_does_not_panic() {
    let text = "é@~$ A=“b” ./etcdctl –w ‘é’ txn <<<'é' \\\n; x\\é&& ❯ $é ${ <<É\n> é\n#é\nÉ\n–";
    for (at, _) in text.char_indices() {
        let _ = (split_commands(&text[..at]), split_commands(&text[at..]));
    }
}

#[test]
fn an_expanded_value_is_never_parsed_as_quotes_or_commands() {
    let value = r#"it's "a" \ $(del a); b"#;
    for (line, is_one_word) in [("$A", true), ("\"${A}\"", false), ("\"$(get \"a)\")\"", false)] {
        let insert = |it: &expand::Segment<'_>| {
            it.expansion.map_or(it.text.into(), |_| it.escape(value, is_one_word))
        };
        let line: String = segments(line, false).iter().map(insert).collect();
        assert_eq!(split_words(&line).unwrap(), [value]);
    }
}
