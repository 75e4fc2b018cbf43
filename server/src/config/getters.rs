//! Reads the values of flags as the types that the configuration needs.

use std::time::Duration;

use coracle_api::go;
use coracle_net::urls::Url;

use super::flags;
use super::sources::FlagValues;
use super::value_syntax;

impl FlagValues {
    /// The URLs of the flag `name`. Fails if sockets cannot listen on them.
    pub(super) fn bindable_urls(&self, name: &str) -> Result<Vec<Url>, String> {
        let urls = parse_url_list(self.get(name))?;
        urls.iter().try_for_each(Url::check_bindable).map_err(|error| error.to_string())?;
        Ok(urls)
    }

    /// The URLs of the flag `name`. Fails with the flag's value and the error if other hosts cannot
    /// dial them.
    pub(super) fn advertisable_urls(&self, name: &str) -> Result<Vec<String>, (String, String)> {
        let given = self.get(name).to_owned();
        let urls = parse_url_list(&given).map_err(|error| (given.clone(), error))?;
        match urls.iter().try_for_each(Url::check_advertisable) {
            Ok(()) => Ok(urls.iter().map(Url::to_string).collect()),
            Err(error) => Err((given, error.to_string())),
        }
    }

    // The getters below cannot fail: values were validated when they were read, where the error
    // could name their source.

    pub(super) fn string(&self, name: &str) -> String {
        self.get(name).to_owned()
    }

    pub(super) fn non_empty(&self, name: &str) -> Option<&str> {
        Some(self.get(name)).filter(|value| !value.is_empty())
    }

    /// The items of a list, without duplicates.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let mut items: Vec<String> = Vec::new();
        for item in coracle_api::text::split_list(self.get(name)) {
            if !items.iter().any(|known| known == item) {
                items.push(item.to_owned());
            }
        }
        items
    }

    pub(super) fn boolean(&self, name: &str) -> bool {
        value_syntax::boolean(self.get(name)).unwrap_or_default()
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        flags::parse_number(self.get(name)).unwrap_or_default()
    }

    /// Like `number`, for a flag where 0 means the default, as in etcd.
    pub(super) fn number_or_default(&self, name: &str) -> u64 {
        match self.number(name) {
            0 => flags::find(name).map_or(0, |flag| go::parse_u64(flag.default, 0).unwrap_or(0)),
            given => given,
        }
    }

    pub(super) fn signed_number(&self, name: &str) -> i64 {
        go::parse_i64(self.get(name), 0).unwrap_or_default()
    }

    pub(super) fn duration(&self, name: &str) -> Duration {
        flags::parse_duration(name, self.get(name)).unwrap_or_default()
    }

    /// Whether the flag `name` has its default value.
    pub(super) fn is_default(&self, name: &str) -> bool {
        self.get(name) == flags::find(name).map_or("", |flag| flag.default)
    }
}

fn parse_url_list(text: &str) -> Result<Vec<Url>, String> {
    if text.is_empty() {
        Ok(Vec::new())
    } else {
        Url::parse_list(text).map_err(|error| error.to_string())
    }
}
