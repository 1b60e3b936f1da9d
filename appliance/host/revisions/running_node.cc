#include "host/revisions/running_node.h"

#include <algorithm>
#include <iterator>

#include "core/settings/difference.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"
#include "io/api_client.h"
#include "io/api_socket.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

/// Returns the keys with other values in the running node, except for api.socket: the node chooses its path.
std::vector<std::string> differences_from(const RunningNode& node, const settings::Settings& other) {
  std::vector<std::string> out = settings::differences(node.used, settings::write_settings(other));
  std::erase(out, "api.socket");
  return out;
}

}  // namespace

std::optional<settings::Settings> settings_in(const std::string& text) {
  auto settings = settings::parse(io::with_stored_keys(text), io::host_name()).settings;
  if (settings) settings->api.socket = io::api_socket_to_ask(*settings);
  return settings;
}

bool RunningNode::uses(const settings::Settings& other) const {
  return differences_from(*this, other).empty();
}

bool RunningNode::needs_restart(const settings::Settings& fresh) const {
  return !settings::restart_keys(used, fresh).empty();
}

std::optional<RunningNode> find_node(const std::vector<std::string>& configurations) {
  for (const std::string& text : configurations) {
    const auto settings = settings_in(text);
    if (!settings) continue;
    auto answer = io::ask_api(settings->api.socket, {.target = "/api/v5/configs"});
    if (answer && answer->status == 200) return RunningNode{settings->api.socket, std::move(answer->body)};
  }
  return std::nullopt;
}

Differences differences_of(const std::string& before, const std::string& after) {
  const auto node = find_node({before, after});
  const auto old = settings_in(before), fresh = settings_in(after);
  std::vector<std::string> changed =
      settings::differences(io::with_stored_keys(before), io::with_stored_keys(after));  // with secrets
  if (node && fresh && !(old && node->uses(*old))) changed = differences_from(*node, *fresh);
  std::string used;
  if (node)
    used = node->used;
  else if (old)
    used = settings::write_settings(*old);
  Differences out;
  std::ranges::copy_if(changed, std::back_inserter(out.live), settings::is_live);
  if (fresh) out.restart = settings::restart_keys(used, *fresh);
  return out;
}

}  // namespace ph::host
