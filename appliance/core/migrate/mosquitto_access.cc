#include "core/migrate/mosquitto_access.h"

#include <algorithm>
#include <unordered_map>

#include "base/saved_text.h"
#include "base/utf8.h"
#include "codec/mqtt/text.h"
#include "core/migrate/mosquitto_config.h"
#include "core/security/password.h"

namespace ph::migrate {
namespace {

/// Calls `take(line)` for each line without its white space at both ends. Skips empty lines and comments.
template <class Take>
Result<> for_each_line(std::string_view text, const Take& take) {
  for (size_t number = 1; !text.empty(); ++number) {
    std::string_view line = without_blanks(take_line(text));
    if (line.empty() || line.starts_with('#')) continue;
    if (const std::string fault = take(line); !fault.empty())
      return fail(errors::malformed, "line " + std::to_string(number) + ": " + fault);
  }
  return {};
}

std::vector<std::string>* filters_of(MosquittoTopics& topics, std::string_view permission) {
  if (permission == "deny") return &topics.deny;
  if (permission == "read") return &topics.read;
  if (permission == "write") return &topics.write;
  return permission == "readwrite" ? &topics.readwrite : nullptr;
}

/// Returns an error text if Mosquitto refuses the line, or reads it otherwise than it looks.
std::string add_topic(MosquittoTopics& topics, std::string_view rest) {
  const bool tab = rest.find('\t') < rest.find(' ');
  const std::string_view first = take_word(rest);
  if (first.empty()) return "no topic";
  if (first.contains("\xC2\xA0"))
    return "it has a no-break space (U+00A0), which is part of the topic; write a plain space";
  if (tab)
    return "a tab follows \"" + std::string(beginning(first, 64)) +
           "\", which makes it part of the topic; write a space";
  std::vector<std::string>* filters = rest.empty() ? &topics.readwrite : filters_of(topics, first);
  if (!filters) return "\"" + std::string(beginning(first, 64)) + "\" is not read, write, readwrite or deny";
  const std::string& filter = filters->emplace_back(rest.empty() ? first : rest);
  if (filter.size() > UINT16_MAX || !mqtt::filter_valid(filter))
    return "\"" + std::string(beginning(filter, 64)) + "\" is no topic filter" +
           (filter.contains(" #") ? "; a comment needs its own line" : "");
  return {};
}

void add_topics(const MosquittoTopics& topics, RuleList::Filter kind, RuleList& to) {
  using security::Action, security::Permission;
  for (const std::string& filter : topics.deny) to.add(Permission::deny, Action::all, filter, kind);
  for (const std::string& filter : topics.read) to.add(Permission::allow, Action::subscribe, filter, kind);
  for (const std::string& filter : topics.write) to.add(Permission::allow, Action::publish, filter, kind);
  for (const std::string& filter : topics.readwrite) to.add(Permission::allow, Action::all, filter, kind);
}

ConvertedRules rules_of_acl(const MosquittoAcl& acl, bool for_api) {
  RuleList out(for_api, false);
  for (const auto& [name, topics] : acl.users) {
    out.begin(name);
    add_topics(topics, RuleList::Filter::plain, out);
  }
  out.begin(std::nullopt);
  const MosquittoTopics& patterns = acl.patterns;
  if (!for_api && patterns.read.size() + patterns.write.size() + patterns.readwrite.size() > 0)
    out.add({.permission = security::Permission::deny, .name_has = "+#"});  // Mosquitto gives such clients no pattern
  add_topics(patterns, RuleList::Filter::pattern, out);
  return out.take();
}

}  // namespace

std::vector<MosquittoUser> read_mosquitto_passwords(std::string_view text, bool keys) {
  std::vector<MosquittoUser> out;
  std::unordered_map<std::string, size_t> places;
  static_cast<void>(for_each_line(text, [&](std::string_view line) {
    const size_t colon = line.find(':');
    if (colon == line.npos || colon == 0) return std::string();
    const std::string_view rest = line.substr(colon + 1);
    MosquittoUser user{std::string(without_blanks(line.substr(0, colon))),
                       std::string(without_blanks(rest.substr(0, rest.find(':')))),
                       {}};
    if (const auto hash = security::parse_password_hash(user.hash); !hash && !keys) user.fault = hash.error().detail;
    if (!security::username_valid(user.name)) user.fault = "the name is not valid here";
    const auto [place, fresh] = places.emplace(user.name, out.size());
    if (fresh)
      out.push_back(std::move(user));
    else if (user.fault.empty() &&
             out[place->second].hash != user.hash)  // the line that Mosquitto uses depends on its version
      out[place->second].fault = "the file has this name twice";
    return std::string();
  }));
  return out;
}

Result<MosquittoAcl> read_mosquitto_acl(std::string_view text) {
  MosquittoAcl out;
  std::string user;
  std::unordered_map<std::string, size_t> places;
  PH_TRY(for_each_line(text, [&](std::string_view line) -> std::string {
    if (!is_utf8(line)) return "it is not UTF-8";
    const std::string_view kind = take_word(line);
    if (kind == "topic") {
      const auto [place, fresh] = places.try_emplace(user, out.users.size());
      if (fresh && out.users.size() == security::kRulesMax)
        return "more than " + std::to_string(security::kRulesMax) + " users have rules";
      if (fresh) out.users.emplace_back(user, MosquittoTopics{});
      return add_topic(out.users[place->second].second, line);
    }
    if (kind == "pattern") return add_topic(out.patterns, line);
    if (kind != "user") return "\"" + std::string(beginning(kind, 64)) + "\" is not topic, user or pattern";
    user = line;
    return user.empty() ? "`user` without a name" : "";
  }));
  return out;
}

ConvertedRules rules_for_config(const MosquittoAcl& acl) {
  return rules_of_acl(acl, false);
}

ConvertedRules rules_for_api(const MosquittoAcl& acl) {
  return rules_of_acl(acl, true);
}

}  // namespace ph::migrate
