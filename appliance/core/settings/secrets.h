// Lets an operator edit a configuration without reading its secrets: they leave the node as kSecretMark, and each mark
// that returns gets its value again. Pure.
#pragma once

#include <string>
#include <string_view>

#include "core/settings/document.h"

namespace ph::settings {

inline constexpr std::string_view kSecretMark = "(secret)";

/// Returns the configuration with marks for its secrets, and without comments, which may contain old secrets.
std::string without_secrets(std::string_view text);

/// Returns true if this string of the key `name` has a password, a token or a key in plain text.
bool is_literal_secret(std::string_view name, const std::string& text);

/// Replaces the marks in `edited` by the secrets at the same keys of `current`. Reports a mark without such a secret,
/// and a mark in an upstream with another server, which would receive the secret.
void restore_secrets(Value& edited, const Value& current, Diagnostics& out);

}  // namespace ph::settings
