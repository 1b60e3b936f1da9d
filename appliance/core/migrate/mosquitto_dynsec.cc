#include "core/migrate/mosquitto_dynsec.h"

#include <algorithm>
#include <boost/json.hpp>
#include <map>
#include <set>

#include "base/ascii.h"
#include "codec/json/read.h"
#include "codec/mqtt/text.h"
#include "core/security/password.h"

namespace ph::migrate {
namespace {

namespace json = boost::json;
using security::Action;
using security::Permission;

/// Makes all names of members lower-case, because the plugin ignores their case. The first of two stays.
void fold_names(json::value& value) {
  if (json::array* const items = value.if_array()) std::ranges::for_each(*items, fold_names);
  if (!value.is_object()) return;
  json::object out;
  for (auto& member : value.get_object()) {
    fold_names(member.value());
    out.emplace(ascii_lower(member.key()), std::move(member.value()));
  }
  value = std::move(out);
}

std::vector<const json::object*> objects_in(const json::object& from, std::string_view name) {
  std::vector<const json::object*> out;
  for_each_object(from, name, [&](const json::object& item) { out.push_back(&item); });
  return out;
}

double number_in(const json::object& from, std::string_view name, double otherwise) {
  const json::value* const value = from.if_contains(name);
  return value && value->is_number() ? value->to_number<double>() : otherwise;
}

/// Names in the order in which the plugin asks them.
using Ranked = std::set<std::pair<double, std::string>>;

void rank(Ranked& list, const json::object& entry, std::string name) {
  if (std::ranges::count(list, name, &Ranked::value_type::second) == 0)
    list.emplace(-number_in(entry, "priority", -1), std::move(name));
}

class DynsecReader {
 public:
  explicit DynsecReader(const json::object& file) : file_(file) {}

  DynamicSecurity run() {
    check_members(file_, {"clients", "groups", "roles", "defaultaclaccess", "anonymousgroup", "changeindex"});
    check_unique("clients", "username");
    check_unique("groups", "groupname");
    check_unique("roles", "rolename");
    for (const json::object* role : objects_in(file_, "roles")) add_role(*role);
    for (const json::object* group : objects_in(file_, "groups")) {
      check_members(*group, {"groupname", "textname", "textdescription", "roles", "clients"});
      if (!groups_.emplace(text_field(*group, "groupname"), group).second) continue;
      for (const json::object* member : objects_in(*group, "clients"))
        rank(groups_of_[text_field(*member, "username")], *member, text_field(*group, "groupname"));
    }
    rules_.add(Permission::deny, Action::all, "$CONTROL/#", RuleList::Filter::plain);
    rules_.note("$CONTROL has no meaning here; change users and rules in this file");
    std::set<std::string> seen{""};
    for (const json::object* client : objects_in(file_, "clients"))
      if (seen.insert(text_field(*client, "username")).second && rules_.size() <= security::kRulesMax)
        add_client(*client);
    rules_.begin("");
    if (const auto group = groups_.find(text_field(file_, "anonymousgroup")); group != groups_.end())
      add_roles_of(*group->second);
    add_defaults();
    out_.rules = rules_.take();
    return std::move(out_);
  }

 private:
  void check_members(const json::object& from, std::initializer_list<std::string_view> known) {
    if (const std::string name = unknown_member(from, known); !name.empty())
      out_.fault = "the member " + toml_text(name) + " is unknown, and could restrict access";
  }

  void check_unique(std::string_view list, std::string_view key) {
    std::set<std::string> seen;
    for (const json::object* item : objects_in(file_, list))
      if (const std::string name = text_field(*item, key); !name.empty() && !seen.insert(name).second)
        out_.fault = "the " + std::string(key) + " " + toml_text(name) + " is defined twice; remove one";
  }

  void add_role(const json::object& role) {
    check_members(role, {"rolename", "textname", "textdescription", "acls", "allowwildcardsubs"});
    roles_.emplace(text_field(role, "rolename"), &role);
    patterns_ = patterns_ || role.contains("allowwildcardsubs");
  }

  void add_client(const json::object& client) {
    check_members(client, {"username", "password", "salt", "iterations", "encoded_password", "disabled", "clientid",
                           "textname", "textdescription", "roles", "groups"});
    MosquittoUser user{text_field(client, "username"),
                       text_field(client, "encoded_password"),
                       {},
                       flag_field(client, "disabled"),
                       text_field(client, "clientid")};
    if (user.hash.empty())
      user.hash = "$7$" +
                  std::to_string(static_cast<int64_t>(std::clamp(number_in(client, "iterations", 0), 0.0, 1e9))) + "$" +
                  text_field(client, "salt") + "$" + text_field(client, "password");
    if (const auto hash = security::parse_password_hash(user.hash); !hash) user.fault = hash.error().detail;
    if (!security::username_valid(user.name)) user.fault = "the name is not valid here";
    if (client.contains("clientid") && client.at("clientid") == "") user.disabled = true;  // no client has this id
    rules_.begin(user.name);
    add_roles_of(client);
    for (const auto& [priority, group] : groups_of_[user.name]) add_roles_of(*groups_.at(group));
    add_defaults();
    out_.users.push_back(std::move(user));
  }

  void add_roles_of(const json::object& owner) {
    Ranked names;
    for (const json::object* entry : objects_in(owner, "roles")) rank(names, *entry, text_field(*entry, "rolename"));
    for (const auto& [priority, name] : names)
      if (const auto role = roles_.find(name); role != roles_.end()) add_entries(*role->second);
  }

  /// Returns the entries in their order. Of those with one type and topic, later versions keep the first. 2.0.11 asks
  /// all by priority, but any one of a subscribeLiteral. So a repetition may deny, and never allows.
  std::vector<const json::object*> entries_of(const json::object& role) {
    std::vector<const json::object*> out;
    std::map<std::pair<std::string, std::string>, size_t> places;
    for (const json::object* entry : objects_in(role, "acls")) {
      const std::string type = ascii_lower(text_field(*entry, "acltype")), topic = text_field(*entry, "topic");
      const auto [place, fresh] = places.try_emplace({type, topic}, out.size());
      if (!fresh && flag_field(*entry, "allow"))
        rules_.note("the role " + toml_text(text_field(role, "rolename")) + " allows " + toml_text(topic) +
                    " in a repeated entry, which is left out: only some versions use it");
      else if (!fresh && type == "subscribeliteral")
        out[place->second] = entry;
      else
        out.push_back(entry);
    }
    std::ranges::stable_sort(out, {}, [](const json::object* e) { return -number_in(*e, "priority", 0); });
    return out;
  }

  void add_entries(const json::object& role) {
    if (role.contains("allowwildcardsubs") && !flag_field(role, "allowwildcardsubs"))
      out_.fault = "the role " + toml_text(text_field(role, "rolename")) +
                   " forbids wildcards (allowwildcardsubs), which no rule can";
    const std::vector<const json::object*> entries = entries_of(role);
    constexpr std::pair<std::string_view, Action> kTypes[] = {{"publishclientsend", Action::publish},
                                                              {"publishclientreceive", Action::receive},
                                                              {"subscribeliteral", Action::subscribe},
                                                              {"subscribepattern", Action::subscribe}};
    for (const auto& [type, action] : kTypes)
      for (const json::object* entry : entries)
        if (ascii_lower(text_field(*entry, "acltype")) == type) add_entry(*entry, action, type == "subscribeliteral");
    for (const json::object* entry : entries)
      if (ascii_lower(text_field(*entry, "acltype")).starts_with("unsubscribe") && !flag_field(*entry, "allow"))
        rules_.note("each client may unsubscribe");
  }

  void add_entry(const json::object& entry, Action action, bool whole) {
    using enum RuleList::Filter;
    check_members(entry, {"acltype", "topic", "priority", "allow"});
    const std::string topic = text_field(entry, "topic");
    const Permission permission = flag_field(entry, "allow") ? Permission::allow : Permission::deny;
    if (topic.size() > UINT16_MAX || !mqtt::filter_valid(topic)) {
      out_.fault = toml_text(topic) + " is no topic filter";
    } else if (whole) {
      rules_.add(permission, action, topic, exact);
    } else if (action == Action::subscribe && topic == "#") {  // the plugin includes filters that begin with '$'
      rules_.add_all_topics(permission, action);
    } else if (permission == Permission::allow) {
      rules_.add(permission, action, topic, patterns_ ? pattern : plain);
    } else {
      rules_.add(permission, action, topic, pattern);  // a file of version 2.0 may be in use with 2.1
      if (!patterns_ && topic.contains('%')) rules_.add(permission, action, topic, plain);
      if (action != Action::subscribe) return;
      rules_.note("a subscription is refused if it includes a topic of a denied subscribePattern");
      if (topic.starts_with('+'))
        for (const char* first : {"$SYS", "$share"}) rules_.add(permission, action, first + topic.substr(1), pattern);
    }
  }

  void add_defaults() {
    const json::value* const defaults = file_.if_contains("defaultaclaccess");
    if (!defaults || !defaults->is_object()) return;
    for (const auto& [name, action] : {std::pair("publishclientsend", Action::publish),
                                       {"publishclientreceive", Action::receive},
                                       {"subscribe", Action::subscribe}})
      if (flag_field(defaults->get_object(), name)) rules_.add_all_topics(Permission::allow, action);
  }

  const json::object& file_;
  std::map<std::string, const json::object*> roles_, groups_;
  std::map<std::string, Ranked> groups_of_;  // by user name
  bool patterns_ = false;                    // version 2.1 has written the file, and replaces %c and %u
  RuleList rules_{false, true};
  DynamicSecurity out_;
};

}  // namespace

Result<DynamicSecurity> read_dynamic_security(std::string_view text) {
  boost::system::error_code failed;
  json::value file = json::parse(text, failed);
  if (failed || !file.is_object())
    return fail(errors::malformed, "it is no JSON object" + (failed ? ": " + failed.message() : ""));
  fold_names(file);
  return DynsecReader(file.get_object()).run();
}

}  // namespace ph::migrate
