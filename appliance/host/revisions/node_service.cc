#include "host/revisions/node_service.h"

#include <fmt/core.h>
#include <grp.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <filesystem>
#include <optional>
#include <vector>

#include "host/revisions/revert_timer.h"
#include "host/revisions/revision_log.h"
#include "host/revisions/running_node.h"
#include "io/config_file.h"
#include "io/control_socket.h"

namespace ph::host {
namespace {

constexpr Duration kNodeAnswerMax = 30s;
constexpr Duration kNodeRestartMax = 15min;  // includes the recovery of the stores

std::optional<uid_t> owner_of(const std::string& path) {
  struct stat found{};
  return ::stat(path.c_str(), &found) == 0 ? std::optional(found.st_uid) : std::nullopt;
}

/// Returns true if the user owns the data directory of the file, or of the current revision: the file may have errors.
bool owns_data(uid_t user, const std::string& config) {
  const RevisionLog log = RevisionLog::read(revisions_of(config));
  for (const auto& text : {io::read_config_text(config), log.text(log.current())})
    if (const auto settings = text ? settings_in(*text) : std::nullopt;
        settings && owner_of(settings->node.data_dir) == user)
      return true;
  return false;
}

/// Connects to a process of this user; for root, also to one of the node's user.
Result<io::ControlClient> connect_node(const std::string& config) {
  PH_ASSIGN(io::ControlClient client, io::ControlClient::connect(config));
  const uid_t user = client.peer().uid;
  if (user == ::geteuid() || (::geteuid() == 0 && owns_data(user, config))) return client;
  return fail(io::control_errors::unreachable,
              fmt::format("the process for {} belongs to the user {}; run the command as this user", config, user));
}

class NodeService final : public Service {
 public:
  explicit NodeService(std::string config) : config_(std::move(config)) {}

  Result<> restart() override { return ask(kRestartRequest, kNodeRestartMax); }
  Result<> reload() override { return ask(kReloadRequest, kNodeAnswerMax); }
  Result<> apply_system() override { return {}; }  // the appliance has systemd
  /// Prefers a timer of the node: this command may run in a container that ends with it.
  Result<> revert_after(uint64_t revision, Duration delay) override {
    const RevertTimer timer{config_, revision, std::chrono::ceil<std::chrono::seconds>(delay)};
    if (ask(fmt::format("{} {} {}", kTimerRequest, revision, timer.delay.count()), kNodeAnswerMax)) return {};
    return timer.start(false);
  }
  void cancel_revert(uint64_t /*revision*/) override {}  // the timer ends by itself
  std::string last_log() override { return {}; }         // the error of restart() has the reason

 private:
  Result<> ask(std::string_view request, Duration timeout) const {
    PH_ASSIGN(const io::ControlClient client, connect_node(config_));
    return client.ask(request, timeout);
  }

  std::string config_;
};

}  // namespace

bool runs_without_systemd(const std::string& config) {
  return connect_node(config).has_value();
}

std::unique_ptr<Service> node_service(std::string config) {
  return std::make_unique<NodeService>(std::move(config));
}

std::unique_ptr<Service> service_of(const std::string& config, const std::string& given) {
  return runs_without_systemd(config) ? node_service(config) : systemd_service(given);
}

Result<> become_user_of_node(const std::string& config) {
  if (::geteuid() != 0) return {};
  const auto client = connect_node(config);
  if (!client) return {};
  const ucred& node = client->peer();
  std::error_code ignored;
  const std::string directory = std::filesystem::absolute(config, ignored).parent_path().string();
  if (node.uid == 0 || owner_of(directory) != node.uid || owner_of(revisions_of(config)).value_or(node.uid) != node.uid)
    return {};
  std::vector<gid_t> groups(NGROUPS_MAX);
  auto size = static_cast<socklen_t>(groups.size() * sizeof(gid_t));
  if (::getsockopt(client->descriptor(), SOL_SOCKET, SO_PEERGROUPS, groups.data(), &size) != 0 ||
      ::setgroups(size / sizeof(gid_t), groups.data()) != 0 || ::setgid(node.gid) != 0 || ::setuid(node.uid) != 0)
    return fail_errno(io::control_errors::failed, fmt::format("cannot continue as the node's user {}", node.uid),
                      errno);
  return {};
}

}  // namespace ph::host
