#include "host/system/node_units.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <vector>

#include "base/join.h"
#include "host/helper/command.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "host/system/hypervisor.h"
#include "host/system/instance.h"
#include "host/system/places.h"
#include "host/system/volumes.h"
#include "io/config_file.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr const char* kFleetAgentUnit = "posthouse-fleet.service";
constexpr size_t kMovedFileMax = 64UL * 1024;

Result<> change_unit(const char* verb, const char* unit) {
  PH_TRY(run_checked({"systemctl", verb, unit}, {.timeout = 15min}));  // TimeoutStartSec of the node
  return {};
}

/// Each address ends with a newline.
std::vector<std::string> card_addresses() {
  std::vector<std::string> out;
  for (const std::string& card : ethernet_cards(""))
    if (auto address = read_file("/sys/class/net/" + card + "/address", kMovedFileMax))
      out.push_back(std::move(*address));
  return out;
}

/// Not replace_file(), which would follow a link that the daemon has made.
Result<> mark_data_dir(const char* mark) {
  const std::string directory = configured_data_dir(), path = directory + mark;
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
  if (file.open()) return sync_directory(directory);
  if (errno == EEXIST || errno == ENOENT) return {};  // a node without a directory has never run
  return fail_errno(port::file_errors::failed, path, errno);
}

}  // namespace

std::string configured_data_dir(const std::string& root) {
  const std::string text = io::read_config_text(root + std::string(kConfiguration)).value_or("");
  return settings::parse(text, default_hostname(root)).settings.value_or(settings::Settings{}).node.data_dir;
}

std::string moved_notice() {
  std::error_code denied;
  if (!std::filesystem::exists(kMoving, denied)) return {};
  if (!std::filesystem::exists(kMoved, denied)) return "this machine is being copied to a disk; a reboot ends that";
  return "this machine has moved to another disk. Remove this medium and restart.\n"
         "To give up that disk: posthouse system restart-node --resume";
}

Result<> stop_node() {
  return change_unit("stop", "posthouse.service");
}

Result<> start_node() {
  return change_unit("restart", "posthouse.service");
}

Result<> begin_move() {
  PH_TRY(replace_file(std::string(kMoving), "", {0644, 0, 0}));
  PH_TRY(remove_file(std::string(kMoved)));  // of an earlier installation; the copy must not have it
  PH_TRY(change_unit("stop", kFleetAgentUnit));
  PH_TRY(stop_node());
  return mark_data_dir(kCopiedMark);
}

Result<> finish_move() {
  return replace_file(std::string(kMoved), hardware_line("") + join_texts(card_addresses(), ""), {0600, 0, 0});
}

Result<> cancel_move() {
  for (const std::string_view file : {kMoving, kMoved}) PH_TRY(remove_file(std::string(file)));
  PH_TRY(change_unit("restart", kFleetAgentUnit));
  return start_node();
}

bool moved_on_other_hardware() {
  const auto before = read_file(std::string(kMoved), kMovedFileMax);
  if (!before) return false;
  if (!before->starts_with(hardware_line(""))) return true;
  // Boards have no SMBIOS UUID, and some makers give all their machines the same one.
  wait_for_devices();
  const std::vector<std::string> cards = card_addresses();
  return !cards.empty() && before->contains(':') &&
         std::ranges::none_of(cards, [&](const std::string& address) { return before->contains(address); });
}

Result<> become_new_node() {
  PH_TRY(mark_data_dir(kNewNodeMark));
  return remove_file(std::string(kMoved));
}

}  // namespace ph::host
