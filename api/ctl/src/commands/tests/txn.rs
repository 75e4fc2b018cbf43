//! `txn` executes all of its input, or none of it.

use super::host::{Script, run, stdin_from};
use super::run_txn;

#[test]
fn ctl_07_unexpected_input_is_rejected_with_its_line_number() {
    for (input, number, reason) in [
        ("c(\"a\") = \"0\" && c(\"b\") = \"0\"\n\n\n\n", 1, "text follows the comparison"),
        ("c(\"a\") = \"0\"\nc(\"a\") = \"0\"; c(\"b\") = \"0\"\n\n\n", 2, "text follows the comp"),
        ("val(\"a\") = \"{\"b\": 1}\"\n\n\n\n", 1, "text follows the comparison"),
        ("c(\"a\") = \"0\"\r\rput a 1\r\r\r", 1, "text follows the comparison"),
        ("\nput k {\"a\": 1}\n\n\n", 2, "put takes at most two arguments"),
        ("\nput k \"a\"b\n\n\n", 2, "put takes at most two arguments"),
        ("\nput a 1; put b 2\n\n\n", 2, "put takes at most two arguments"),
        ("\nput k # no value\n\n\n", 2, "put takes at most two arguments"),
        ("\nput k v \"# quoted\"\n\n\n", 2, "put takes at most two arguments"),
        ("\n\nget a b c", 3, "get takes at most two arguments"),
        ("\n\ndel a b c", 3, "del takes at most two arguments"),
        ("\nput k \"open\n\n\n", 2, "unterminated quote"),
        ("\nput k 'tis\n\n\n", 2, "unterminated quote"),
        ("c(\"a\") = \"0\"\n\n\nput a 1\n\n\nput a 2\n", 7, "text follows the end"),
        ("\n\n\n# the next one\nput a 1", 5, "text follows the end"),
    ] {
        for result in [input, &format!("\u{feff}{input}")].map(|it| run_txn(it.as_bytes())) {
            let line = input.split('\n').nth(number - 1).unwrap().trim().replace('\r', "\\r");
            assert!(
                result.stderr.starts_with(&format!("Error: line {number}: {reason}")),
                "{result:?}"
            );
            assert!(result.stderr.ends_with(&format!(": {line}\n")), "{result:?}");
            assert!(result.code == 3 && result.log.is_empty(), "{result:?}");
        }
    }
}

fn assert_same_request(input: &str, plain: &str) {
    let (result, expected) = (run_txn(input.as_bytes()), run_txn(plain.as_bytes()));
    assert_eq!((result.code, &result.log), (0, &expected.log), "{input:?}: {result:?}");
}

#[test]
fn ctl_07_trailing_comments_and_semicolons_are_ignored() {
    for trailer in [" # it's \"free\\q --prefix", "\t#free", " // free", " //free", ";", "; # free"]
    {
        let compare = "c(\"a\") = \"0\"";
        assert_same_request(&format!("{compare}{trailer}\n\n\n"), &format!("{compare}\n\n\n"));
        for operation in [
            "put a \"1\"",
            "put --ignore-value 'a'",
            "get \"/a\"",
            "get --prefix ''",
            "get a 'z'",
            "del '/a'",
        ] {
            let plain = format!("\n{operation}\n\n");
            assert_same_request(&format!("\n{operation}{trailer}\n\n"), &plain);
        }
        assert_same_request(&format!("\n\n\n\n{trailer}\n \r\n"), "\n\n\n");
    }
}

#[test]
fn ctl_07_keys_and_values_may_look_like_comments() {
    for (operation, quoted) in [
        ("put colour #fff", "put colour '#fff'"),
        ("put #1 # # a comment", "put '#1' '#'"),
        ("put a b#c;", "put a 'b#c;'"),
        ("put a //", "put a '//'"),
        ("put a //host/b //comment", "put a '//host/b'"),
        ("get //a //z", "get '//a' '//z'"),
        ("del #a #z", "del '#a' '#z'"),
        ("del /a ;", "del '/a'"),
    ] {
        assert_same_request(&format!("\n{operation}\n\n"), &format!("\n{quoted}\n\n"));
    }
}

#[test]
fn ctl_07_unicode_spaces_around_a_line_are_trimmed() {
    assert_same_request("\n\u{a0}put a 1\u{a0}\n\u{3000}\nget a\n", "\nput a 1\n\nget a\n");
}

#[test]
fn ctl_07_a_transaction_does_not_wait_for_the_end_of_its_input() {
    let result =
        run("txn", Script { stdin: stdin_from("\nput a 1\n\n\n..."), ..Script::default() });
    assert!(result.code == 0 && result.elapsed.is_zero(), "{result:?}");
}
