#include "host/system/instance_data.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/printable.h"
#include "base/saved_text.h"
#include "core/settings/system.h"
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
  for (size_t at = 0; at < lines.size();) {
    const size_t end = std::min(lines.find('\n', at), lines.size());
    const std::string_view line = without_blanks(lines.substr(at, end - at));
    at = end + 1;
    if (line.empty() || line.starts_with('#')) continue;
    if (const std::string fault = settings::ssh_key_fault(line); fault.empty())
      out.keys.emplace_back(line);
    else if (out.faults.size() < kUnsupportedMax)
      out.faults.push_back(place + printable(fault));
  }
}

/// `public-keys` is a text, a list, or a mapping from names to keys.
void take_keys_below(const YamlNode& node, InstanceData& out) {
  take_keys(node.text, ":" + node.place.with(""), out);
  for (const YamlNode& child : node.children) take_keys_below(child, out);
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
  if (!text.starts_with("#cloud-config")) {
    if (text.find_first_not_of(" \t\r\n") != text.npos)
      out.faults.emplace_back(":1:1: unsupported format; the first line must be `#cloud-config`");
    return out;
  }
  const YamlNode root = mapping_with_hostname(text, {"hostname", "fqdn"}, out);
  NetworkReader in;
  // Proxmox writes the keys of the second list without a request of its user.
  in.only_keys(root, {"hostname", "fqdn", "preserve_hostname", "ssh_authorized_keys"},
               {"manage_etc_hosts", "user", "users", "disable_root", "chpasswd", "package_upgrade"});
  in.only_keys(root["chpasswd"].kind == YamlNode::Kind::map ? root["chpasswd"] : YamlNode{}, {"expire"});
  out.preserve_hostname = in.flag(root["preserve_hostname"]).value_or(false);
  if (!in.fault().empty()) out.faults.push_back(":" + in.fault());
  for (const std::string& message : in.unused()) out.faults.push_back(":" + message);
  return out;
}

InstanceData read_meta_data(std::string_view text) {
  InstanceData out;
  const YamlNode root = mapping_with_hostname(text, {"local-hostname", "hostname"}, out);
  take_keys_below(root["public-keys"], out);
  if (const YamlNode& network = root["network-interfaces"])
    out.faults.push_back(":" + network.place.with("unsupported key `network-interfaces`; use network-config"));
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
