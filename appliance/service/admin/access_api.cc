#include "service/admin/access_api.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/base64.h"
#include "codec/json/read.h"
#include "core/security/lint.h"
#include "core/security/user_file.h"
#include "service/admin/change_response.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"
#include "service/admin/user_import.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::Role;
using security::Ban;
using security::Permission;
using security::Rule;
using security::User;

constexpr int64_t kUnixSecondsMax = 253'402'300'799;  // the end of the year 9999
constexpr std::string_view kActions[] = {"publish", "subscribe", "all",
                                         "receive"};  // the last one only in the configuration

std::string text_or(const json::object& from, std::string_view key, std::string_view other = "") {
  return find_text(from, key).value_or(std::string(other));
}

// --- users

struct ShownUser {
  std::string_view name;
  const User& of;
  std::string_view origin;
};

constexpr Column<ShownUser> kUserColumns[] = {
    {"user_id", "string", "User name.", PH_VALUE(row.name)},
    {"is_superuser", "boolean", "Whether no access rule applies.", PH_VALUE(row.of.superuser)},
    {"algorithm", "string", "Hash of the password.", PH_VALUE(row.of.hash.algorithm())},
    {"iterations", "integer", "Of the hash.", PH_VALUE(row.of.hash.iterations)},
    {"scram", "boolean", "Whether the user can log in by SCRAM.", PH_VALUE(row.of.scram != nullptr)},
    {"origin", "config|api", R"("config" or "api".)", PH_VALUE(row.origin)},
};

/// The node never sees the password of `users add`. So it names the salt, with which a repeated command arrives at the
/// same hash.
void answer_existing_user(const http::ExchangePtr& exchange, const ShownUser& present, const User& wanted) {
  if (present.of.hash == wanted.hash && present.of.superuser == wanted.superuser)
    return exchange->respond(200, row_text(kUserColumns, present));
  json::object refusal =
      parse_object_or_empty(error_json("ALREADY_EXISTS", "user " + std::string(present.name) + " already exists"));
  refusal["salt"] = security::base64_encode(present.of.hash.salt);
  exchange->respond(409, json_text(refusal));
}

json::object sent(std::string_view name, const User& user) {
  json::object out{{"user_id", name}, {"password_hash", user.hash.to_string()}, {"is_superuser", user.superuser}};
  if (user.scram) out["scram"] = user.scram->to_string();
  return out;
}

// --- rules

struct ShownRule {
  const Rule& of;
  std::string_view origin = {};
  std::optional<uint64_t> id = {};
};

json::value topics_of_rule(const ShownRule& rule) {
  json::array out;
  for (const auto& topic : rule.of.topics) out.emplace_back(security::to_string(topic));
  return out;
}

constexpr Column<ShownRule> kRuleColumns[] = {
    {"permission", "allow|deny", R"("allow" or "deny".)",
     PH_VALUE(row.of.permission == Permission::allow ? "allow" : "deny")},
    {"action", "publish|subscribe|all|receive", R"("publish", "subscribe" or "all".)",
     PH_VALUE(kActions[static_cast<size_t>(row.of.action)])},
    {"username", "optional string", "Only for this user.", PH_VALUE(row.of.username)},
    {"clientid", "optional string", "Only for this client id.", PH_VALUE(row.of.client_id)},
    {"ipaddress", "optional string", "Only for this address or network.",
     PH_VALUE_IF(row.of.address, security::to_string(*row.of.address))},
    {"name_has", "optional string", "As in [[broker.acl]].", PH_VALUE(text_or_null(row.of.name_has))},
    {"literal", "optional boolean", "As in [[broker.acl]].", PH_VALUE_IF(row.of.literal, true)},
    {"topics", "string[]", "Topic filters; none: all topics.", topics_of_rule},
    {"id", "optional integer", "Of a rule that was added by the API.", PH_VALUE(row.id)},
    {"origin", "optional config|api|default",
     R"("config", "api" or "default". Default rules do not limit subscriptions of local clients.)",
     PH_VALUE(text_or_null(row.origin))},
};

bool mentions(const Rule& rule, std::string_view part) {
  return rule.username.value_or("").contains(part) || rule.client_id.value_or("").contains(part) ||
         (rule.address && security::to_string(*rule.address).contains(part)) ||
         std::ranges::any_of(rule.topics, [part](const auto& topic) { return topic.filter.contains(part); });
}

std::expected<Rule, std::string> read_rule(const json::object& from) {
  // A condition that is ignored would make the rule apply to all clients or all topics.
  constexpr std::string_view kTexts[] = {"permission", "action", "username", "clientid", "ipaddress", "origin"};
  for (const auto& member : from) {
    const std::string key(member.key());
    if (key == "topics" || key == "id") continue;
    if (std::ranges::find(kTexts, key) == std::end(kTexts))
      return std::unexpected("a rule has permission, action, username, clientid, ipaddress and topics, but no " + key);
    if (!member.value().is_string()) return std::unexpected(key + " must be a text");
  }
  Rule out;
  const std::string permission = text_or(from, "permission");
  if (permission != "allow" && permission != "deny") return std::unexpected("permission must be allow or deny");
  out.permission = permission == "allow" ? Permission::allow : Permission::deny;
  const std::string action = text_or(from, "action", "all");
  const auto* known = std::find(std::begin(kActions), std::end(kActions), action);
  if (known == std::end(kActions) || action == "receive")
    return std::unexpected("action must be publish, subscribe or all");
  out.action = static_cast<security::Action>(known - std::begin(kActions));
  out.username = find_text(from, "username");
  out.client_id = find_text(from, "clientid");
  if (const auto address = find_text(from, "ipaddress")) {
    out.address = security::parse_network(*address);
    if (!out.address) return std::unexpected("ipaddress is no address or network");
  }
  const json::value* topics = from.if_contains("topics");
  if (!topics) return out;
  if (!topics->is_array() || topics->get_array().size() > security::kRuleTopicsMax)
    return std::unexpected("topics must be a list of at most " + std::to_string(security::kRuleTopicsMax) + " filters");
  for (const json::value& t : topics->get_array()) {
    auto topic = t.is_string() ? security::parse_topic_rule(std::string_view(t.get_string())) : std::nullopt;
    if (!topic) return std::unexpected("topics contains an invalid filter");
    out.topics.push_back(std::move(*topic));
  }
  return out;
}

// --- bans

constexpr Column<Ban> kBanColumns[] = {
    {"as", "clientid|username|peerhost|peerhost_net|clientid_mask|username_mask",
     "clientid, username, peerhost, peerhost_net, clientid_mask or username_mask. Requests may have address for "
     "peerhost, and network for peerhost_net.",
     PH_VALUE(security::name(row.by))},
    {"who", "string", "Name, address or pattern.", PH_VALUE(row.who)},
    {"by", "string", "Author.", PH_VALUE(row.author)},
    {"reason", "string", "", PH_VALUE(row.reason)},
    {"at", "string", "Time of the ban. Requests cannot change it.", PH_VALUE(row.at)},
    {"until", "string", R"(End of the ban, or "infinity". Requests may have Unix seconds.)",
     PH_VALUE(row.until ? rfc3339(*row.until) : "infinity")},
    {"from", "optional string", "Network to which the ban is limited.",
     PH_VALUE_IF(row.from, security::to_string(*row.from))},
};

std::expected<Ban, std::string> read_ban(const json::object& from, WallTime now) {
  Ban out;
  const auto by = security::ban_by(text_or(from, "as"));
  if (!by)
    return std::unexpected("as must be clientid, username, peerhost, peerhost_net, clientid_mask or username_mask");
  out.by = *by;
  out.who = text_or(from, "who");
  out.reason = text_or(from, "reason");
  out.author = text_or(from, "by", "api");
  out.at = now;
  const json::value* const number = from.if_contains("until");
  const std::string until = text_or(from, "until", "infinity");
  if (number && number->is_int64())
    out.until = from_unix_ms(std::clamp<int64_t>(number->get_int64(), 0, kUnixSecondsMax) * 1000);
  else if (number && number->is_double())
    out.until = from_unix_ms(static_cast<int64_t>(std::clamp<double>(number->get_double(), 0, kUnixSecondsMax)) * 1000);
  else if (until == "infinity" && (!number || number->is_string() || number->is_null()))
    return out;
  else
    out.until = parse_rfc3339(until);
  if (!out.until) return std::unexpected("until must be infinity or a time like 2026-11-30T09:00:00Z");
  if (*out.until <= now) return std::unexpected("until is over already");
  return out;
}

}  // namespace

void AccessApi::add_routes(http::Router& router) {
  add_user_routes(router);
  add_rule_routes(router);
  add_ban_routes(router);
}

void AccessApi::add_user_routes(http::Router& router) {
  using http::ExchangePtr;
  const std::string users(kUsersPath);
  const Properties row = fields_of(kUserColumns);
  std::vector<http::Property> body = {{"password", "string", "Password, which the node hashes; or"},
                                      {"password_hash", "string", "its hash, as `posthouse users hash` prints it."},
                                      {"scram", "string", "Secret for SCRAM."},
                                      {"is_superuser", "boolean", "Whether no access rule applies."}};
  router.get(users, [this](const ExchangePtr& e) { list_users(e); },
             {.summary = "Lists the users of the MQTT broker.",
              .query = rows_query({{"like_user_id", "string", "Part of the user name."},
                                   {"is_superuser", "boolean", "Only superusers, or only the others."}}),
              .response = row,
              .shape = http::Shape::page});
  router.get(users + "/{name}", [this](const ExchangePtr& e) { show_user(e); },
             {.summary = "Returns one user.", .response = row});
  router.add(
      {"PUT",
       users + "/{name}",
       Role::administrator,
       [this](const ExchangePtr& e) { change_user(e); },
       {.summary =
            "Changes the password of a user, whose clients are disconnected. Without `is_superuser`, that flag stays.",
        .body = body,
        .response = row}});
  body.insert(body.begin(), {"user_id", "string", "User name."});
  router.add({"POST",
              users,
              Role::administrator,
              [this](const ExchangePtr& e) { add_user(e); },
              {.summary = "Adds a user. Answers 200 if it exists with the same hash.", .body = body, .response = row}});
  router.add({"POST",
              std::string(kImportPath),
              Role::administrator,
              [this](const ExchangePtr& e) { import_users(e, store_, make_user_); },
              {.summary = "Adds or replaces several users, all or none. The body may also be EMQX's array, or its CSV "
                          "or JSON file in a form.",
               .query = {{"type", "string", "\"plain\" or \"hash\". Not needed: the columns decide."}},
               .body = {{"users", "array", "", body}},
               .response = import_fields()},
              kImportBodyMax});
  router.add({"DELETE",
              users + "/{name}",
              Role::administrator,
              [this](const ExchangePtr& e) { store_.remove_user(e->parameter("name"), respond_to_change(e, 204, "")); },
              {.summary = "Removes a user, whose clients are disconnected."}});
}

void AccessApi::add_rule_routes(http::Router& router) {
  using http::ExchangePtr;
  const std::string rules(kRulesPath);
  const Properties row = fields_of(kRuleColumns);
  const Properties body = listing(row, {"permission", "action", "username", "clientid", "ipaddress", "topics"});
  router.get(rules, [this](const ExchangePtr& e) { list_rules(e); },
             {.summary = "Lists the access rules in their order.",
              .query = rows_query({{"like", "string", "Part of a topic filter, user name, client id or address."}}),
              .response = row,
              .shape = http::Shape::page});
  router.add({"POST",
              rules,
              Role::administrator,
              [this](const ExchangePtr& e) { add_rule(e); },
              {.summary = "Adds an access rule behind all others.", .body = body, .response = row}});
  router.add({"POST",
              std::string(kImportRulesPath),
              Role::administrator,
              [this](const ExchangePtr& e) { import_rules(e); },
              {.summary = "Adds several access rules behind all others: all or none.",
               .body = {{"rules", "array", "At most 120, each like the body of a single rule."}},
               .response = {{"id", "integer", "Of the first rule. The others follow it."}}}});
  router.add({"DELETE",
              rules + "/{id}",
              Role::administrator,
              [this](const ExchangePtr& e) { remove_rule(e); },
              {.summary = "Removes an access rule."}});
}

void AccessApi::add_ban_routes(http::Router& router) {
  using http::ExchangePtr;
  const std::string bans(kBannedPath);
  const Properties row = fields_of(kBanColumns);
  Properties body = listing(row, {"as", "who", "by", "reason", "at", "until"});
  body.push_back(
      {"literal", "optional boolean", "`who` really has what looks like a pattern, a list or a stray character."});
  router.get(bans, [this](const ExchangePtr& e) { list_bans(e); },
             {.summary = "Lists bans.",
              .query = rows_query({{"like_who", "string", "Part of the name, address or pattern."},
                                   {"clientid", "string", "Only the ban of this client id."},
                                   {"username", "string", "Only the ban of this user."},
                                   {"peerhost", "string", "Only the ban of this address."},
                                   {"address", "string", "The same as `peerhost`."},
                                   {"peerhost_net", "string", "Only the ban of this network."},
                                   {"network", "string", "The same as `peerhost_net`."}}),
              .response = row,
              .shape = http::Shape::page});
  router.add({"POST",
              bans,
              Role::administrator,
              [this](const ExchangePtr& e) { add_ban(e); },
              {.summary = "Bans clients and disconnects them. An existing ban is extended, but never shortened.",
               .body = body,
               .response = row}});
  router.add({"DELETE",
              bans + "/{as}/{who}",
              Role::administrator,
              [this](const ExchangePtr& e) { remove_ban(e); },
              {.summary = "Ends a ban."}});
}

void AccessApi::list_users(const http::ExchangePtr& exchange) {
  const std::string *const part = exchange->query().find("like_user_id"), *const superuser =
                                                                              exchange->query().find("is_superuser");
  if (superuser && *superuser != "true" && *superuser != "false")
    return refuse_request(exchange, "is_superuser must be true or false");
  json::array data;
  const auto add = [&](const std::string& id, const User& user, std::string_view origin) {
    if ((!part || id.contains(*part)) && (!superuser || user.superuser == (*superuser == "true")))
      data.push_back(row_json(kUserColumns, {id, user, origin}));
  };
  store_.visit_added_users([&](const std::string& id, const User& user) { add(id, user, "api"); });
  for (const auto& [id, user] : store_.configured().users)
    if (!store_.added_user(id)) add(id, user, "config");
  respond_rows(exchange, std::move(data));
}

void AccessApi::show_user(const http::ExchangePtr& exchange) {
  const std::string& name = exchange->parameter("name");
  if (const auto added = store_.added_user(name))
    return exchange->respond(200, row_text(kUserColumns, {name, *added, "api"}));
  const security::Users& users = store_.configured().users;
  const auto found = users.find(name);
  if (found == users.end()) return exchange->respond(404, error_json("NOT_FOUND", "user " + name + " does not exist"));
  exchange->respond(200, row_text(kUserColumns, {name, found->second, "config"}));
}

void AccessApi::read_user_of(const http::ExchangePtr& exchange, std::function<void(std::string name, User user)> then) {
  const auto object = parse_object(exchange->body());
  if (!object) return refuse_request(exchange, "the body must be a JSON object");
  auto read = security::read_user_object(*object);
  if (!read) return refuse_request(exchange, read.error().detail);
  if (!read->password) return then(read->name, std::move(read->user));
  const bool begun = make_user_(std::move(*read->password), read->user.superuser,
                                [then, name = read->name](User user) { then(name, std::move(user)); });
  if (!begun) exchange->respond(503, error_json("BUSY", "too many passwords wait for their hash"));
}

void AccessApi::add_user(const http::ExchangePtr& exchange) {
  read_user_of(exchange, [this, exchange](const std::string& name, const User& user) {
    std::string made = row_text(kUserColumns, {name, user, "api"});
    if (const auto present = store_.added_user(name))
      return answer_existing_user(exchange, {name, *present, "api"}, user);
    store_.add_user(name, user, respond_to_change(exchange, 201, std::move(made)));
  });
}

void AccessApi::change_user(const http::ExchangePtr& exchange) {
  read_user_of(exchange, [this, exchange](const std::string&, User user) {
    const std::string& name = exchange->parameter("name");
    if (const auto present = store_.added_user(name);
        present && !parse_object_or_empty(exchange->body()).contains("is_superuser"))
      user.superuser = present->superuser;
    std::string changed = row_text(kUserColumns, {name, user, "api"});
    store_.change_user(name, user, respond_to_change(exchange, 200, std::move(changed)));
  });
}

void AccessApi::list_rules(const http::ExchangePtr& exchange) {
  const std::string* const part = exchange->query().find("like");
  json::array data;
  const auto add = [&](const ShownRule& rule) {
    if (!part || mentions(rule.of, *part)) data.push_back(row_json(kRuleColumns, rule));
  };
  for (const Rule& rule : store_.configured().rules) add({rule, "config"});
  for (const auto& [number, rule] : store_.rules()) add({rule, "api", number});
  if (store_.configured().default_rules)
    for (const Rule& rule : security::default_rules(false)) add({rule, "default"});
  respond_rows(exchange, std::move(data));
}

void AccessApi::add_rule(const http::ExchangePtr& exchange) {
  const auto object = parse_object(exchange->body());
  if (!object) return refuse_request(exchange, "the body must be a JSON object");
  auto rule = read_rule(*object);
  if (!rule) return refuse_request(exchange, rule.error());
  store_.add_rules({*rule}, [exchange, added = *rule](Result<uint64_t> number) {
    if (!number) return respond_to_change(exchange, 201, "")(std::unexpected(number.error()));
    exchange->respond(201, row_text(kRuleColumns, {.of = added, .id = *number}));
  });
}

void AccessApi::import_rules(const http::ExchangePtr& exchange) {
  const auto object = parse_object(exchange->body());
  const json::value* const rows = object ? object->if_contains("rules") : nullptr;
  if (!rows || !rows->is_array()) return refuse_request(exchange, "the body must have the array `rules`");
  std::vector<Rule> rules;
  for (const json::value& row : rows->get_array()) {
    const std::string place = "rule " + std::to_string(rules.size() + 1) + ": ";
    if (!row.is_object()) return refuse_request(exchange, place + "it must be a JSON object");
    auto rule = read_rule(row.get_object());
    if (!rule) return refuse_request(exchange, place + rule.error());
    rules.push_back(std::move(*rule));
  }
  store_.add_rules(std::move(rules), [exchange](Result<uint64_t> first) {
    if (!first) return respond_to_change(exchange, 201, "")(std::unexpected(first.error()));
    exchange->respond(201, json_text(json::object{{"id", *first}}));
  });
}

void AccessApi::remove_rule(const http::ExchangePtr& exchange) {
  const std::string& id = exchange->parameter("id");
  if (id.size() > 18 || id.find_first_not_of("0123456789") != id.npos)
    return refuse_request(exchange, "an id is a number");
  store_.remove_rule(std::stoull(id), respond_to_change(exchange, 204, ""));
}

void AccessApi::list_bans(const http::ExchangePtr& exchange) {
  const auto requested = [&](const Ban& ban) {
    for (const auto& [kind, who] : exchange->query()) {
      if (is_page_parameter(kind) || kind == "node") continue;
      if (kind == "like_who" ? !ban.who.contains(who) : security::ban_by(kind) != ban.by || who != ban.who)
        return false;
    }
    return true;
  };
  json::array data;
  for (const auto& [key, ban] : store_.bans())
    if ((!ban.until || now_() < *ban.until) && requested(ban)) data.push_back(row_json(kBanColumns, ban));
  respond_rows(exchange, std::move(data));
}

void AccessApi::add_ban(const http::ExchangePtr& exchange) {
  const auto object = parse_object(exchange->body());
  if (!object) return refuse_request(exchange, "the body must be a JSON object");
  auto ban = read_ban(*object, now_());
  if (!ban) return refuse_request(exchange, ban.error());
  if (const std::string wrong = check_ban(*ban); !wrong.empty()) return refuse_request(exchange, "who: " + wrong);
  const json::value* const literal = object->if_contains("literal");
  if (const std::string wrong = security::lint_ban(*ban, store_.policy());
      !wrong.empty() && !(literal && *literal == true))
    return refuse_request(exchange, "who: " + wrong);
  store_.add_ban(*ban, [this, exchange, asked = *ban](Result<> outcome) {
    const auto stored = store_.bans().find({asked.by, asked.who});
    const Ban& valid = stored == store_.bans().end() ? asked : stored->second;
    respond_to_change(exchange, 200, row_text(kBanColumns, valid))(std::move(outcome));
  });
}

void AccessApi::remove_ban(const http::ExchangePtr& exchange) {
  const auto by = security::ban_by(exchange->parameter("as"));
  if (!by) return refuse_request(exchange, "DELETE /api/v5/banned/<as>/<who>");
  store_.remove_ban(*by, exchange->parameter("who"), respond_to_change(exchange, 204, ""));
}

// --- for the command line

std::string user_json(std::string_view name, const User& user) {
  return json_text(sent(name, user));
}

std::string users_json(const std::vector<std::pair<std::string, User>>& users) {
  json::array list;
  for (const auto& [name, user] : users) list.push_back(sent(name, user));
  return json_text(json::object{{"users", std::move(list)}});
}

std::string rule_json(const Rule& rule) {
  return row_text(kRuleColumns, {rule});
}

std::string ban_json(const Ban& ban, bool literal) {
  json::object out = row_json(kBanColumns, ban);
  out.erase("at");
  if (literal) out["literal"] = true;
  return json_text(out);
}

std::string error_text(std::string_view document) {
  const auto object = parse_object(document);
  if (!object) return std::string(document);
  return text_or(*object, "code", "?") + ": " + text_or(*object, "message", document);
}

std::string new_rule_id(std::string_view document) {
  const auto object = parse_object(document);
  const json::value* id = object ? object->if_contains("id") : nullptr;
  return id ? json_text(*id) : "?";
}

Result<std::string> users_text(std::string_view document) {
  return table_text<kUserColumns>(document,
                                  {{"user_id", "user"},
                                   {"is_superuser", "superuser"},
                                   {"algorithm", "algorithm"},
                                   {"iterations", "iterations"},
                                   {"scram", "scram"},
                                   {"origin", "origin"}},
                                  "no users");
}

Result<std::string> rules_text(std::string_view document) {
  // An empty cell means that the rule applies to all clients, so each condition needs words.
  json::value list = parse_json(document);
  if (json::value* const data = list.is_object() ? list.get_object().if_contains("data") : nullptr;
      data && data->is_array())
    for (json::value& each : data->get_array()) {
      json::object* const rule = each.if_object();
      if (rule && find_text(*rule, "username") == "") (*rule)["username"] = "(anonymous)";
      if (const auto characters = rule ? find_text(*rule, "name_has") : std::nullopt)
        (*rule)["clientid"] = text_field(*rule, "clientid") + "(a name with one of " + *characters + ")";
    }
  return table_text<kRuleColumns>(json_text(list),
                                  {{"id", "id"},
                                   {"permission", "permission"},
                                   {"action", "action"},
                                   {"username", "user"},
                                   {"clientid", "client"},
                                   {"ipaddress", "address"},
                                   {"topics", "topics"},
                                   {"origin", "origin"}},
                                  "no rules");
}

Result<std::string> banned_text(std::string_view document) {
  return table_text<kBanColumns>(document,
                                 {{"as", "as"},
                                  {"who", "who"},
                                  {"from", "from"},
                                  {"until", "until"},
                                  {"by", "by"},
                                  {"at", "at"},
                                  {"reason", "reason"}},
                                 "no bans");
}

}  // namespace ph::admin
