#include "core/settings/written_secrets.h"

#include <fmt/core.h>
#include <re2/re2.h>

namespace ph::settings {

bool report_reference(const WrittenSecret& secret, Diagnostics& out) {
  static const RE2 kPath(R"((?:\.{0,2}/|~/|file:).*)"), kCapital("[A-Z].*[A-Z]");
  static const RE2 kBase64("[A-Za-z0-9+/]{22,}=*");  // one in 64 random secrets begins with a /
  static const RE2 kVariable(R"(\$\{.*\}|\$\(.*\)|\{\{.*\}\}|\$[A-Z_]+|%[A-Z_]+%|<[A-Za-z_ -]+>|env:\w+)");
  const std::string text(secret.text);
  const bool path =
      RE2::FullMatch(text, kPath) && !(RE2::FullMatch(text, kBase64) && RE2::PartialMatch(text, kCapital));
  if (!path && !RE2::FullMatch(text, kVariable)) return false;
  out.unsafe(secret.place,
             fmt::format("{} looks like a {}, but is the secret itself", secret.called, path ? "path" : "variable"),
             fmt::format("for a file, write {}", secret.for_file));
  return true;
}

void report_short(const WrittenSecret& secret, size_t bytes, Diagnostics& out) {
  constexpr size_t kBytesAdvised = 16;
  if (bytes > 0 && bytes < kBytesAdvised)
    out.unsafe(secret.place, secret.called + " has less than 16 bytes, and can be guessed",
               "make one with `openssl rand -hex 32`");
}

}  // namespace ph::settings
