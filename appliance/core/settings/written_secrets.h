// Checks a secret that is written in the configuration itself, and with which others log in to this node. Pure.
#pragma once

#include <string>
#include <string_view>

#include "core/settings/diagnostic.h"

namespace ph::settings {

struct WrittenSecret {
  std::string_view text;
  Place place;
  std::string called;         // "the secret of token \"shop\""
  std::string_view for_file;  // how to name a file instead
};

/// Reports a path or a variable, which everybody who knows the usual names could use as the secret. Returns true then.
bool report_reference(const WrittenSecret& secret, Diagnostics& out);
/// Reports a secret of so few bytes that it can be guessed.
void report_short(const WrittenSecret& secret, size_t bytes, Diagnostics& out);

}  // namespace ph::settings
