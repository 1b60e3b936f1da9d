#include "cli/import.h"

#include <fmt/core.h>

#include <boost/json.hpp>
#include <map>
#include <set>

#include "base/counted.h"
#include "base/printable.h"
#include "cli/cli.h"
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

/// Returns the names in a list of users.
std::set<std::string> user_names(std::string_view document) {
  std::set<std::string> out;
  const boost::json::value users = parse_json(document);
  if (users.is_object())
    for_each_object(users.get_object(), "data",
                    [&](const boost::json::object& user) { out.insert(text_field(user, "user_id")); });
  return out;
}

/// Returns the first denied topic that a present rule allows to the same clients. The new rule would follow it, and
/// never apply.
std::optional<std::string> overruled_topic(std::string_view document, const std::vector<security::Rule>& rules) {
  struct Present {
    bool allows;
    std::string filter;
  };
  std::map<std::optional<std::string>, std::vector<Present>> present;  // by user name
  const boost::json::value list = parse_json(document);
  if (!list.is_object()) return std::nullopt;
  for_each_object(list.get_object(), "data", [&](const boost::json::object& row) {
    const bool allows = text_field(row, "permission") == "allow";
    const bool partial = row.contains("clientid") || row.contains("ipaddress") || row.contains("name_has");
    if (text_field(row, "origin") == "default" || partial || (!allows && text_field(row, "action") != "all")) return;
    auto& of_user = present[find_text(row, "username")];
    if (row.at("topics").as_array().empty()) of_user.push_back({allows, "#"});
    for (const auto& topic : row.at("topics").as_array()) of_user.push_back({allows, std::string(topic.as_string())});
  });
  for (const security::Rule& rule : rules)
    for (const security::TopicRule& topic : rule.topics)
      for (const auto& user : {rule.username, std::optional<std::string>()}) {
        if (rule.permission == security::Permission::allow) break;
        const auto first = std::ranges::find_if(present[user], [&](const Present& p) {
          return p.allows ? security::intersects(p.filter, topic.filter) : security::covers(p.filter, topic.filter);
        });
        if (first == present[user].end()) continue;
        if (first->allows) return topic.filter;
        break;
      }
  return std::nullopt;
}

}  // namespace

/// Sends requests of a size that the API takes. Each is all or none.
int import_users(const NodeOptions& options, const std::string& file) {
  const auto text = io::read_text(file);
  if (!text) return report_error(kInvalid, text.error());
  auto users = security::parse_user_file(*text);
  if (!users) return refuse_import(file, users.error());
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kUsersPath)}, code);
  if (!before) return code;
  const std::set<std::string> known = user_names(*before);
  size_t imported = 0, replaced = 0, bytes = 0;
  std::vector<std::pair<std::string, security::User>> group;
  for (security::ImportedUser& each : *users) {
    if (each.password)
      each.user =
          broker::make_user(io::MbedCrypto(), *each.password, security::kIterationsDefault, each.user.superuser);
    replaced += known.count(each.name);
    bytes += each.name.size() * 6 + 700;  // as JSON, at most
    group.emplace_back(std::move(each.name), std::move(each.user));
    if (bytes < kImportBytes && &each != &users->back()) continue;
    if (!ask_node(options, {"POST", std::string(admin::kImportPath), admin::users_json(group)}, code)) {
      if (imported)
        fmt::print(stderr, "posthouse: imported {} of {} before\n", imported, counted(users->size(), "user"));
      return code;
    }
    imported += std::exchange(group, {}).size();
    bytes = 0;
  }
  return print_done(
      options, fmt::format(R"({{"imported":{},"added":{},"replaced":{}}})", imported, imported - replaced, replaced),
      fmt::format("imported {}: {} added, {} replaced", counted(imported, "user"), imported - replaced, replaced));
}

/// Adds the rules one after the other. A deny rule precedes the rules that it limits, so an interruption widens
/// nothing.
int import_rules(const NodeOptions& options, const std::string& file) {
  const auto text = io::read_text(file);
  if (!text) return report_error(kInvalid, text.error());
  const auto acl = migrate::read_mosquitto_acl(*text);
  if (!acl) return refuse_import(file, acl.error());
  const migrate::ConvertedRules converted = migrate::rules_for_api(*acl);
  if (converted.rules.size() > security::kRulesMax)
    return refuse_import(file, {access::errors::full, fmt::format("it has more than {} rules", security::kRulesMax)});
  int code = kDone;
  const auto before = ask_node(options, {.target = std::string(admin::kRulesPath)}, code);
  if (!before) return code;
  if (const auto topic = overruled_topic(*before, converted.rules))
    return refuse_import(
        file, {access::errors::invalid, "`deny " + *topic +
                                            "` would have no effect, because a present rule allows this topic; "
                                            "remove that rule first (`posthouse acl list`)"});
  for (const std::string& note : converted.notes) fmt::print(stderr, "# Mosquitto: {}\n", printable(note));
  size_t imported = 0;
  for (const security::Rule& rule : converted.rules) {
    if (!ask_node(options, {"POST", std::string(admin::kRulesPath), admin::rule_json(rule)}, code)) {
      if (imported)
        fmt::print(stderr, "posthouse: imported {} of {} before\n", imported, counted(converted.rules.size(), "rule"));
      return code;
    }
    ++imported;
  }
  return print_done(options, fmt::format(R"({{"imported":{}}})", imported), "imported " + counted(imported, "rule"));
}

}  // namespace ph::cli
