#include "host/system/instance_data.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/ascii.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "core/settings/system.h"
#include "host/inventory/admin_keys.h"
#include "host/system/network_reader.h"
#include "host/system/yaml_tree.h"

namespace ph::host {
namespace {

/// `place` begins the message of a fault.
void take_hostname(std::string_view name, const std::string& place, InstanceData& out) {
  const std::string_view label = name.substr(0, name.find('.'));
  if (settings::is_hostname(label))
    out.hostname = label;
  else
    out.faults.push_back(place + excerpt(name) + " is no host name");
}

void take_keys(std::string_view lines, const std::string& place, InstanceData& out) {
  while (!lines.empty()) {
    const std::string line = plain_key_line(take_line(lines));
    if (line.empty() || line.starts_with('#')) continue;
    if (const std::string fault = settings::ssh_key_fault(line); fault.empty())
      out.keys.emplace_back(line);
    else if (out.faults.size() < kUnsupportedMax)
      out.faults.push_back(place + printable(fault));
  }
}

/// Keys are a text, a list, or a mapping from names to keys.
void take_keys_below(const YamlNode& node, InstanceData& out) {
  take_keys(node.text, ":" + node.place.with(""), out);
  for (const YamlNode& child : node.children) take_keys_below(child, out);
}

/// cloud-init accepts hyphens in the options of a user.
const YamlNode& user_option(const YamlNode& user, const char* name) {
  if (const YamlNode& value = user[name]) return value;
  std::string with_hyphens = name;
  std::ranges::replace(with_hyphens, '_', '-');
  return user[with_hyphens];
}

/// Returns whether a rule of sudo or doas, or one in a list, permits each command as root.
bool permits_all(const YamlNode& rules) {
  std::string rule = rules.text;
  if (const auto words = words_in(rule); !words.empty() && words.front() == "permit")
    return !rule.contains(" cmd ") && (!rule.contains(" as ") || words.back() == "root");
  std::erase(rule, ' ');
  const bool as_root = !rule.contains('(') || rule.contains("(ALL") || rule.contains("(root");
  return (as_root && rule.ends_with("ALL") && !rule.contains('!')) || std::ranges::any_of(rules.children, permits_all);
}

/// Groups are a text with commas, a list, or the keys of a mapping.
bool has_admin_group(const YamlNode& groups) {
  std::string names = groups.text + " " + groups.key;
  std::ranges::replace(names, ',', ' ');
  return std::ranges::any_of(
             words_in(names),
             [](std::string_view name) { return name == "sudo" || name == "wheel" || name == "admin"; }) ||
         std::ranges::any_of(groups.children, has_admin_group);
}

/// Returns the option that limits the user; empty if there is none. The login `admin` cannot obey such a limit.
std::string limit_of(const YamlNode& user) {
  const std::string& shell = user["shell"].text;
  const std::string program = shell.substr(shell.rfind('/') + 1);
  if (user["shell"] && (!program.ends_with("sh") || program == "rbash" || program == "rssh")) return "shell";
  for (const char* name : {"expiredate", "inactive", "ssh_redirect_user"}) {
    const YamlNode& value = user_option(user, name);
    if (NetworkReader in; value && (in.flag(value) == true || !in.fault().empty())) return name;
  }
  if (has_admin_group(user["groups"]) || permits_all(user["sudo"]) || permits_all(user["doas"])) return {};
  // `sudo: null` denies, too.
  for (const YamlNode& option : user.children)
    if (option.key == "sudo" || option.key == "doas") return option.key;
  return {};
}

void take_user(const YamlNode& user, const std::string& name, const YamlNode& keys, InstanceData& out) {
  if (const YamlNode& ids = user_option(user, "ssh_import_id"); ids && out.faults.size() < kUnsupportedMax)
    out.faults.push_back(":" + ids.place.with("unsupported key `ssh_import_id`"));
  if (!keys) return;
  const std::string refusal = ":" + keys.place.with("the keys of user " + excerpt(name) + " are not imported: ");
  if (const std::string limit = limit_of(user); !limit.empty()) {
    if (out.faults.size() < kUnsupportedMax) out.faults.push_back(refusal + "`" + limit + "` limits this user");
    return;
  }
  const auto before = std::ssize(out.keys);
  take_keys_below(keys, out);
  if (name == "default" || name == "root" || name == "admin" || user["sudo"] || user["doas"] ||
      has_admin_group(user["groups"]))
    return;
  out.user_keys.insert(out.user_keys.end(), out.keys.begin() + before, out.keys.end());
  out.keys.erase(out.keys.begin() + before, out.keys.end());
  if (out.user_faults.size() < kUnsupportedMax)
    out.user_faults.push_back(refusal + "an administrator needs `groups: sudo`");
}

/// `user` describes the default user, who also gets the keys of the top level and of the meta data. `users` is a list,
/// or a mapping by name.
void take_users(const YamlNode& root, InstanceData& out) {
  const YamlNode& first = root["user"];
  if (!limit_of(first).empty()) out.allows_meta_keys = false;
  if (root["ssh_authorized_keys"]) take_user(first, "default", root["ssh_authorized_keys"], out);
  take_user(first, "default", user_option(first, "ssh_authorized_keys"), out);
  for (const YamlNode& user : root["users"].children) {
    if (user.key == "ssh_authorized_keys")
      out.faults.push_back(":" + user.place.with("each user of `users` begins with `- `"));
    take_user(user, user["name"] ? user["name"].text : user.key, user_option(user, "ssh_authorized_keys"), out);
  }
}

/// Returns the mapping of a file, and takes the host name from the first of the keys that it has.
YamlNode mapping_with_hostname(std::string_view text, NetworkReader::Words keys, InstanceData& out) {
  auto root = parse_yaml(text);
  if (!root) {
    out.faults.push_back(":" + root.error().detail);
    return {};
  }
  if (*root && root->kind != YamlNode::Kind::map) {
    out.faults.push_back(":" + root->place.with("the file is not a mapping"));
    return {};
  }
  for (const std::string_view key : keys)
    if (const YamlNode& name = (*root)[key]; name && out.hostname.empty())
      take_hostname(name.text, ":" + name.place.with(""), out);
  return std::move(*root);
}

}  // namespace

InstanceData read_user_data(std::string_view text) {
  InstanceData out;
  const size_t begin = text.find_first_not_of(" \t\r\n");
  if (begin == text.npos) return out;
  if (ascii_lower(text.substr(begin, text.find_first_of(" \t\r\n", begin) - begin)) != "#cloud-config") {
    out.faults.emplace_back(":1:1: unsupported format; the first line must be `#cloud-config`");
    return out;
  }
  const YamlNode root = mapping_with_hostname(text, {"hostname", "fqdn"}, out);
  NetworkReader in;
  // Proxmox writes the keys of the second list without a request of its user.
  in.only_keys(
      root, {"hostname", "fqdn", "preserve_hostname", "ssh_authorized_keys", "allow_public_ssh_keys", "user", "users"},
      {"manage_etc_hosts", "disable_root", "chpasswd", "package_upgrade"});
  in.only_keys(root["chpasswd"].kind == YamlNode::Kind::map ? root["chpasswd"] : YamlNode{}, {"expire"});
  out.preserve_hostname = in.flag(root["preserve_hostname"]).value_or(false);
  out.allows_meta_keys = in.flag(root["allow_public_ssh_keys"]).value_or(true);
  take_users(root, out);
  if (!in.fault().empty()) out.faults.push_back(":" + in.fault());
  for (const std::string& message : in.unused()) out.faults.push_back(":" + message);
  return out;
}

InstanceData read_vendor_data(std::string_view text) {
  const auto root = parse_yaml(text);
  if (root && root->text.empty() && root->children.empty()) return {};
  return {.faults = {":1:1: unsupported file; use user-data"}};
}

InstanceData read_meta_data(std::string_view text) {
  InstanceData out;
  const YamlNode root = mapping_with_hostname(text, {"local-hostname", "hostname"}, out);
  out.id = root["instance-id"].text;
  take_keys_below(root["public-keys"], out);
  if (const YamlNode& network = root["network-interfaces"])
    out.faults.push_back(":" + network.place.with("unsupported key `network-interfaces`; use network-config"));
  if (const YamlNode& seed = root["seedfrom"])
    out.faults.push_back(":" + seed.place.with("unsupported key `seedfrom`; put the files on the volume"));
  return out;
}

InstanceData read_openstack_meta_data(std::string_view text) {
  // Not parse_yaml(): users' texts in this file can have escaped surrogate pairs, which libyaml refuses.
  InstanceData out;
  boost::json::parser parser;
  boost::system::error_code failed;
  const std::string_view before = text.substr(0, parser.write(text.data(), text.size(), failed));
  if (failed) {
    const TextPlace place{static_cast<size_t>(std::ranges::count(before, '\n')) + 1,
                          before.size() - (before.rfind('\n') + 1) + 1};
    out.damage = out.faults.emplace_back(":" + place.with("invalid JSON: " + failed.message()));
    return out;
  }
  const boost::json::value root = parser.release();
  if (!root.is_object()) out.damage = out.faults.emplace_back(":1:1: the file is not an object");
  const auto string_at = [&](std::string_view pointer) {
    const boost::json::value* value = root.find_pointer(pointer, failed);
    return value && value->is_string() ? std::string_view(value->get_string()) : std::string_view();
  };
  out.id = string_at("/uuid");
  if (const std::string_view name = string_at("/hostname"); !name.empty()) take_hostname(name, ": hostname: ", out);
  if (const boost::json::value* keys = root.find_pointer("/public_keys", failed); keys && keys->is_object())
    for (const auto& entry : keys->get_object())
      if (entry.value().is_string()) take_keys(entry.value().get_string(), ": public_keys: ", out);
  constexpr std::string_view kContent = "/content/";
  const std::string_view file = string_at("/network_config/content_path");
  if (file.starts_with(kContent) && file.size() > kContent.size() && file.size() < 32 &&
      file.find_first_not_of("0123456789", kContent.size()) == file.npos)
    out.network_file = "openstack" + std::string(file);
  else if (!file.empty())
    out.damage = out.faults.emplace_back(": content_path: " + excerpt(file) + " is not /content/NUMBER");
  return out;
}

}  // namespace ph::host
