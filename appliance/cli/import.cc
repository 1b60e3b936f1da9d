#include "cli/import.h"

#include <fmt/core.h>

#include <boost/algorithm/string/replace.hpp>
#include <boost/json.hpp>
#include <map>
#include <ranges>

#include "base/counted.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/node_verb.h"
#include "codec/json/read.h"
#include "core/migrate/mosquitto_access.h"
#include "core/security/user_file.h"
#include "io/text_file.h"
#include "io/tls/crypto.h"
#include "service/admin/access_api.h"
#include "service/broker/credentials.h"

namespace ph::cli {
namespace {

constexpr size_t kImportBytes = 512UL * 1024;  // of one request

int refuse_import(const std::string& file, const Error& error) {
  return report_error(kInvalid, {error.code, file + ": " + error.detail});
}

/// Returns the names in a list of users, each with whether it is a superuser.
std::map<std::string, bool> user_names(std::string_view document) {
  std::map<std::string, bool> out;
  const boost::json::value users = parse_json(document);
  if (users.is_object())
    for_each_object(users.get_object(), "data", [&](const boost::json::object& user) {
      out[text_field(user, "user_id")] = flag_field(user, "is_superuser");
    });
  return out;
}

/// Returns the topics that a filter with placeholders can stand for, given only the user name.
std::string widest_filter(std::string_view filter, const std::optional<std::string>& user) {
  std::string out;
  for (const auto part : std::views::split(filter, '/')) {
    std::string level(part.begin(), part.end());
    if (user)
      for (const char* name : {"%u", "${username}"}) boost::replace_all(level, name, *user);
    const bool any = level == "%c" || level == "${clientid}" || level == "%u" || level == "${username}";
    out.append(any ? "+" : level).push_back('/');
  }
  return out.substr(0, out.size() - 1);
}

/// Returns the first denied topic that a present rule allows to the same clients. The new rule would follow it, and
/// never apply.
std::optional<std::string> overruled_topic(const boost::json::object& list, const std::vector<security::Rule>& rules) {
  struct Present {
    bool allows;
    std::string filter;
    std::string action;
  };
  std::map<std::optional<std::string>, std::vector<Present>> present;  // by user name
  for_each_object(list, "data", [&](const boost::json::object& row) {
    const bool allows = text_field(row, "permission") == "allow";
    const std::string action(text_field(row, "action"));
    const bool partial = row.contains("clientid") || row.contains("ipaddress") || row.contains("name_has");
    if (text_field(row, "origin") == "default" || partial || (!allows && action != "all")) return;
    auto& of_user = present[find_text(row, "username")];
    if (row.at("topics").as_array().empty()) of_user.push_back({allows, "#", action});
    for (const auto& topic : row.at("topics").as_array())
      of_user.push_back({allows, std::string(topic.as_string()), action});
  });
  for (const security::Rule& rule : rules)
    for (const security::TopicRule& topic : rule.topics)
      for (const auto& user : {rule.username, std::optional<std::string>()}) {
        if (rule.permission == security::Permission::allow) break;
        const auto first = std::ranges::find_if(present[user], [&](const Present& p) {
          if (!p.allows) return security::covers(p.filter, topic.filter);
          const bool same_action = p.action == "all" || rule.action == security::Action::all ||
                                   (p.action == "publish") == (rule.action == security::Action::publish);
          return same_action && security::intersects(widest_filter(p.filter, rule.username),
                                                     widest_filter(topic.filter, rule.username));
        });
        if (first == present[user].end()) continue;
        if (first->allows) return topic.filter;
        break;
      }
  return std::nullopt;
}

/// The rules that were added by the API, from its list.
struct AddedRules {
  explicit AddedRules(const boost::json::object& list) {
    for_each_object(list, "data", [&](const boost::json::object& row) {
      if (text_field(row, "origin") != "api") return;
      ++count;
      last_id = std::max<uint64_t>(last_id, number_field(row, "id"));
      boost::json::object terms = row;
      for (const char* key : {"origin", "id"}) terms.stable_erase(key);
      rows.emplace(boost::json::serialize(terms), &row);
    });
  }
  /// Returns the first row that equals a result of admin::rule_json(); null if there is none.
  const boost::json::object* find(const std::string& rule) const {
    const auto found = rows.empty() ? rows.end() : rows.find(boost::json::serialize(parse_object_or_empty(rule)));
    return found == rows.end() ? nullptr : found->second;
  }

  size_t count = 0;
  uint64_t last_id = 0;
  std::map<std::string, const boost::json::object*> rows;  // of the list, by their text without id and origin
};

/// Removes the last rule first, so that no allow rule outlasts the deny rule before it.
void take_back_rules(NodeOptions options, std::vector<uint64_t> ids) {
  options.json = false;  // the refusal is the one document of the command
  for (int code = kDone; !ids.empty(); ids.pop_back())
    if (!ask_node(options, {"DELETE", fmt::format("{}/{}", admin::kRulesPath, ids.back())}, code))
      return fmt::print(stderr, "posthouse: the rules {} to {} of the import remain; see `posthouse acl list`\n",
                        ids.front(), ids.back());
  fmt::print(stderr, "posthouse: no rule was imported\n");
}

/// Sends requests of a size that the API takes. Each is all or none. Returns the exit code.
int store_users(const NodeOptions& options, std::vector<security::ImportedUser> users) {
  size_t imported = 0, bytes = 0;
  std::vector<std::pair<std::string, security::User>> group;
  for (security::ImportedUser& each : users) {
    if (each.password)
      each.user =
          broker::make_user(io::MbedCrypto(), *each.password, security::kIterationsDefault, each.user.superuser);
    bytes += each.name.size() * 6 + 700;  // as JSON, at most
    group.emplace_back(std::move(each.name), std::move(each.user));
    if (bytes < kImportBytes && &each != &users.back()) continue;
    if (int code = kDone;
        !ask_node(options, {"POST", std::string(admin::kImportPath), admin::users_json(group)}, code)) {
      if (imported)
        fmt::print(stderr, "posthouse: imported {} of {} before\n", imported, counted(users.size(), "user"));
      return code;
    }
    imported += std::exchange(group, {}).size();
    bytes = 0;
  }
  return kDone;
}

}  // namespace

int import_users(const NodeOptions& options, const std::string& file) {
  const auto text = io::read_text(file);
  if (!text) return report_error(kInvalid, text.error());
  auto users = security::parse_user_file(*text);
  if (!users) return refuse_import(file, users.error());
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kUsersPath)}, code);
  if (!before) return code;
  const auto known = user_names(*before);
  const size_t imported = users->size();
  size_t replaced = 0;
  for (const security::ImportedUser& each : *users) replaced += known.count(each.name);
  if (code = store_users(options, std::move(*users)); code != kDone) return code;
  return print_done(
      options, fmt::format(R"({{"imported":{},"added":{},"replaced":{}}})", imported, imported - replaced, replaced),
      fmt::format("imported {}: {} added, {} replaced", counted(imported, "user"), imported - replaced, replaced));
}

int generate_users(const NodeOptions& options, const std::vector<std::string>& names, bool replace) {
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kUsersPath)}, code);
  if (!before) return code;
  const auto known = user_names(*before);
  const io::MbedCrypto crypto;
  std::vector<security::ImportedUser> users;
  boost::json::array rows;
  std::string lines;
  for (const std::string& name : names) {
    if (known.contains(name) && !replace)
      return report_error(kFailed, {access::errors::exists,
                                    "user " + name + " exists, so none was added; --replace gives it a new secret"});
    auto [secret, user] = broker::generate_user(crypto);
    user.superuser = known.contains(name) && known.at(name);
    users.push_back({.name = name, .user = std::move(user)});
    rows.push_back(boost::json::object{{"username", name}, {"password", secret}});
    lines += fmt::format("{}:{}\n", name, secret);
  }
  // Lines come first, so that an unwritable output locks no device out. JSON has to wait: it is one document, or an
  // error.
  if (!options.json && (std::fputs(lines.c_str(), stdout) < 0 || std::fflush(stdout) != 0))
    return report_error(kFailed, {ErrorCode("cli.output"), "the secrets could not be written, so no user was changed"});
  if (code = store_users(options, std::move(users)); code != kDone)
    fmt::print(stderr, "posthouse: not all secrets are valid; repeat the command with --replace\n");
  else if (options.json)
    print_json(boost::json::serialize(boost::json::object{{"data", std::move(rows)}}));
  return code;
}

/// The node refuses a deny rule without any effect. One that earlier rules overlap in part gets a warning.
int append_rule(const NodeOptions& options, const security::Rule& rule) {
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kRulesPath)}, code);
  if (!before) return code;
  const boost::json::object list = parse_object_or_empty(*before);
  const AddedRules present(list);
  if (const boost::json::object* const row = present.find(admin::rule_json(rule))) {
    const std::string same = boost::json::serialize(*row);
    return print_outcome(options, same, false, "that is rule " + admin::new_rule_id(same) + " already");
  }
  const auto overruled = rule.permission == security::Permission::deny ? overruled_topic(list, {rule}) : std::nullopt;
  const auto answer = ask_node(options, {"POST", std::string(admin::kRulesPath), admin::rule_json(rule)}, code);
  if (!answer) return code;
  if (overruled)
    fmt::print(stderr,
               "posthouse: warning: an earlier rule still allows topics of `deny {}`, and the first match decides; "
               "see `posthouse acl list`\n",
               printable(*overruled));
  return print_outcome(options, *answer, true, "added rule " + admin::new_rule_id(*answer));
}

/// Adds the rules in groups, because a cluster limits the size of a change, and takes them back if one is
/// refused. A deny rule precedes the rules that it limits, so an interruption widens nothing.
int import_rules(const NodeOptions& options, const std::string& file) {
  const auto text = io::read_text(file);
  if (!text) return report_error(kInvalid, text.error());
  const auto acl = migrate::read_mosquitto_acl(*text);
  if (!acl) return refuse_import(file, acl.error());
  const migrate::ConvertedRules converted = migrate::rules_for_api(*acl);
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kRulesPath)}, code);
  if (!before) return code;
  const boost::json::object list = parse_object_or_empty(*before);
  const AddedRules present(list);
  // The first match decides, so a second copy of a rule would never apply.
  std::vector<std::string> fresh;
  for (const security::Rule& rule : converted.rules)
    if (std::string row = admin::rule_json(rule); !present.find(row)) fresh.push_back(std::move(row));
  if (present.count + fresh.size() > security::kRulesMax)
    return refuse_import(
        file, {access::errors::full, fmt::format("its {} and the {} present ones are more than {} rules", fresh.size(),
                                                 present.count, security::kRulesMax)});
  if (const auto topic = overruled_topic(list, converted.rules))
    return refuse_import(
        file, {access::errors::invalid, "`deny " + *topic +
                                            "` would have no effect, because a present rule allows this topic; "
                                            "remove that rule first (`posthouse acl list`)"});
  for (const std::string& note : converted.notes) fmt::print(stderr, "# Mosquitto: {}\n", printable(note));
  std::vector<uint64_t> added;
  for (auto next = fresh.begin(); next != fresh.end();) {
    std::string rows;
    size_t count = 0;
    for (; next != fresh.end() && count < table::kChangesMax && rows.size() < kImportBytes; ++count)
      rows += (count == 0 ? "" : ",") + *next++;
    const auto answer =
        ask_node(options, {"POST", std::string(admin::kImportRulesPath), R"({"rules":[)" + rows + "]}"}, code);
    if (!answer) {
      take_back_rules(options, std::move(added));
      return code;
    }
    // A cluster answers repeated rules with the id of the present ones.
    const uint64_t first = number_field(parse_object_or_empty(*answer), "id");
    if (first > (added.empty() ? present.last_id : added.back()))
      for (uint64_t id = first; id < first + count; ++id) added.push_back(id);
  }
  const size_t skipped = converted.rules.size() - fresh.size();
  return print_done(
      options, fmt::format(R"({{"imported":{},"present":{}}})", fresh.size(), skipped),
      "imported " + counted(fresh.size(), "rule") + (skipped > 0 ? fmt::format("; {} present already", skipped) : ""));
}

}  // namespace ph::cli
