#include "host/system/reset.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <utility>
#include <vector>

#include "base/printable.h"
#include "codec/json/read.h"
#include "host/helper/durable_file.h"
#include "host/system/places.h"
#include "host/system/reset_state.h"
#include "port/files.h"

namespace ph::host {
namespace {

namespace json = boost::json;
namespace fs = std::filesystem;

constexpr std::string_view kRequest = "/var/lib/posthouse-system/reset";
constexpr std::array<std::pair<std::string_view, Reset>, 3> kResets = {
    {{"config", Reset::config}, {"state", Reset::state}, {"all", Reset::all}}};

}  // namespace

std::optional<Reset> parse_reset(std::string_view name) {
  for (const auto& [text, reset] : kResets)
    if (text == name) return reset;
  return std::nullopt;
}

Result<> request_reset(const std::string& root, Reset what) {
  // The reset deletes the keys in the configuration. Stored as the machine's own keys, they stay valid.
  if (what == Reset::config)
    if (const auto keys = read_file(root + std::string(kAuthorizedKeys), 1 << 20); keys && !keys->empty())
      PH_TRY(replace_file(root + std::string(kLocalKeys), *keys, {0644, 0, 0}));
  std::string name;
  for (const auto& [text, reset] : kResets)
    if (reset == what) name = text;
  return replace_file(root + std::string(kRequest), name + "\n", {0644, 0, 0});
}

Result<bool> perform_reset(const std::string& root, std::vector<std::string>& errors) {
  const auto text = read_file(root + std::string(kRequest), 64);
  if (!text)
    return text.error().code == port::file_errors::not_found ? Result<bool>(false) : std::unexpected(text.error());
  const auto what = parse_reset(std::string_view(*text).substr(0, text->find('\n')));
  const fs::path state = root + std::string(kMachineState);
  const fs::path configuration = fs::path(root + std::string(kConfiguration)).parent_path();
  if (what == Reset::config) PH_TRY(empty_directory(configuration, {configuration / "tls", configuration / "pki"}));
  if (what == Reset::config)
    for (const char* name : {"provisioned", "provisioning.txt", "network", "hypervisor"}) {
      std::error_code failed;
      fs::remove_all(state / name, failed);
    }
  if (what == Reset::state) PH_TRY(delete_node_state(root, errors));
  if (what == Reset::all) {
    PH_TRY(empty_directory(root + std::string(kSourceFiles)));
    PH_TRY(empty_directory(root + std::string(kNodeData)));
    PH_TRY(empty_directory(configuration));
    PH_TRY(empty_directory(root + "/var/log/journal"));
    // versions.json describes the system slots, which no reset changes. The seed may name a card that was renamed.
    PH_TRY(empty_directory(state, {state / "config", state / "versions.json", state / "clock", state / "reset",
                                   root + std::string(kKnownCards)}));
  }
  std::error_code failed;
  fs::remove(root + std::string(kRequest), failed);
  if (failed) return fail(port::file_errors::failed, std::string(kRequest) + ": " + failed.message(), failed.value());
  return true;
}

uint64_t source_file_bytes(const std::string& root) {
  uint64_t total = 0;
  std::error_code gone;  // producers may change the directory meanwhile
  for (fs::recursive_directory_iterator at(root + std::string(kSourceFiles), gone), end; !gone && at != end;
       at.increment(gone)) {
    std::error_code other;
    if (!at->is_regular_file(other)) continue;
    const auto size = at->file_size(other);
    if (!other) total += size;
  }
  return total;
}

std::optional<UnsentEvents> unsent_events(std::string_view status) {
  const json::value document = parse_json(status);
  const json::value* routes = !document.is_object() ? nullptr : document.get_object().if_contains("routes");
  if (!routes || !routes->is_array()) return std::nullopt;
  UnsentEvents out;
  for_each_object(document.get_object(), "routes", [&](const json::object& route) {
    out.events += number_field(route, "queued");
    out.unread_bytes += number_field(route, "unread_bytes");
  });
  // After `reset config` no route is left, so the sums are 0 although all queues are still on the disk.
  constexpr std::array<std::string_view, 4> kCodes = {"spool_orphaned", "source_orphaned", "cluster_spool_orphaned",
                                                      "dead_letters"};
  for_each_object(document.get_object(), "alarms", [&](const json::object& alarm) {
    if (std::ranges::count(kCodes, text_field(alarm, "code")) == 0) return;
    out.outside_routes.push_back(
        printable(std::string(text_field(alarm, "about")) + ": " + std::string(text_field(alarm, "text"))));
  });
  return out;
}

bool waits_with_damaged_store(std::string_view status) {
  const json::value document = parse_json(status);
  if (!document.is_object()) return false;
  bool waits = false;
  // A running node raises this alarm about "store", and has read its rules (daemon/wait.cc).
  for_each_object(document.get_object(), "alarms", [&](const json::object& alarm) {
    waits |= text_field(alarm, "code") == "store_damaged" && text_field(alarm, "about") == "data_dir";
  });
  return waits;
}

}  // namespace ph::host
