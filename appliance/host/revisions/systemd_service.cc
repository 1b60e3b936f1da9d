#include <unistd.h>

#include "host/helper/command.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/service.h"
#include "io/config_file.h"

namespace ph::host {
namespace {

constexpr ErrorCode kNoNode{"config.no_node"};
constexpr const char* kUnit = "posthouse.service";
constexpr const char* kSystemUnit = "posthouse-system.service";
/// The daemon extends its start timeout while it recovers its stores.
constexpr Duration kRestartMax = 15min;

class SystemdService final : public Service {
 public:
  explicit SystemdService(std::string config) : config_(std::move(config)) {}

  Result<> restart() override { return systemctl({"restart", kUnit}, kRestartMax); }
  Result<> reload() override { return systemctl({"reload", kUnit}, 30s); }
  Result<> apply_system() override {
    if (!io::is_appliance()) return {};
    return systemctl({"restart", kSystemUnit}, 2min);
  }
  Result<> revert_after(uint64_t revision, Duration delay) override {
    const auto seconds = std::chrono::ceil<std::chrono::seconds>(delay).count();
    std::vector<std::string> command = {"systemd-run",
                                        "--quiet",
                                        "--collect",
                                        "--unit=" + timer_of(revision),
                                        "--on-active=" + std::to_string(seconds) + "s",
                                        "--timer-property=AccuracySec=1s",
                                        own_program(),
                                        "config",
                                        "revert",
                                        "--revision=" + std::to_string(revision)};
    if (!config_.empty()) command.push_back("--config=" + config_);
    const auto started = run_checked(command);
    if (started) return {};
    if (::access("/run/systemd/system", F_OK) == 0) return std::unexpected(started.error());
    return fail(kNoNode,
                "no node of this user runs with the configuration, and this machine has no systemd to start one; "
                "start it with `posthouse run`, or edit the file while it is stopped");
  }
  void cancel_revert(uint64_t revision) override {
    static_cast<void>(run_command({"systemctl", "stop", timer_of(revision) + ".timer"}));  // it may have ended
  }
  std::string last_log() override {
    auto lines = run_checked({"journalctl", "--quiet", "--unit", kUnit, "--lines=5", "--output=cat", "--no-pager"});
    return lines ? std::move(*lines) : std::string();
  }

 private:
  static Result<> systemctl(std::vector<std::string> arguments, Duration timeout) {
    arguments.insert(arguments.begin(), "systemctl");
    PH_TRY(run_checked(arguments, {.timeout = timeout}));
    return {};
  }
  static std::string timer_of(uint64_t revision) { return "posthouse-revert-" + std::to_string(revision); }

  std::string config_;
};

}  // namespace

std::unique_ptr<Service> systemd_service(std::string config) {
  return std::make_unique<SystemdService>(std::move(config));
}

}  // namespace ph::host
