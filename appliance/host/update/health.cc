#include "host/update/health.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <optional>
#include <sstream>
#include <thread>

#include "base/log.h"
#include "host/helper/command.h"
#include "host/helper/descriptor.h"
#include "host/update/boot_files.h"
#include "host/update/install.h"
#include "host/update/interfaces.h"
#include "host/update/versions.h"
#include "io/clock.h"

namespace ph::update {
namespace {

constexpr ErrorCode kUnhealthy{"update.unhealthy"};
constexpr uint16_t kSshPort = 22;

Result<> command_succeeds(const std::vector<std::string>& arguments) {
  auto done = host::run_checked(arguments, {.timeout = 20s});
  if (!done) return std::unexpected(done.error());
  return {};
}

/// A full data partition is no failure: the other version would find the same one.
Result<> data_writable(const std::string& directory) {
  const std::string path = directory + "/.health";
  ::unlink(path.c_str());  // the user of the node owns the directory, and could have made a link to another file
  const host::Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  const bool written = file.open() && ::write(file.get(), "1", 1) == 1 && ::fsync(file.get()) == 0;
  const int reason = errno;
  ::unlink(path.c_str());
  if (!written && reason != ENOSPC) return fail_errno(kUnhealthy, path, reason);
  return {};
}

Result<> ssh_listens() {
  std::ostringstream sockets;
  sockets << std::ifstream("/proc/net/tcp").rdbuf();
  sockets.clear();
  sockets << std::ifstream("/proc/net/tcp6").rdbuf();
  if (!listens(sockets.str(), kSshPort)) return fail(kUnhealthy, "no listener on port 22");
  return {};
}

/// Repeats the checks until all of them succeeded for times.steady. Returns the last failure at times.limit.
Result<> pass_gate(const std::vector<Check>& checks, const GateTimes& times) {
  const Instant begin = io::steady_now();
  Instant since = begin;
  Result<> last;
  for (;;) {
    Result<> round;
    for (const Check& check : checks) {
      round = check.run();
      if (round) continue;
      round = fail(kUnhealthy, check.name + ": " + round.error().to_string());
      break;
    }
    const Instant now = io::steady_now();
    if (!round) {
      if (last) log_info("health_check_failed", {{"detail", round.error().detail}});
      since = now;
      last = round;
    } else {
      if (!last) since = now;
      last = round;
      if (now - since >= times.steady) return {};
    }
    if (now - begin >= times.limit) return last ? fail(kUnhealthy, "the checks did not succeed long enough") : last;
    std::this_thread::sleep_for(times.pause);
  }
}

void save(const Versions& versions) {
  if (auto saved = versions.save(); !saved) log_warn("versions_not_saved", {{"error", saved.error().to_string()}});
}

/// Removes the loader's counter first: if the record came first, a power cut between the two would leave a good version
/// whose tries run out.
Result<> record_good(const Machine& machine, Versions& versions) {
  const BootFiles boot(machine.boot);
  PH_ASSIGN(const auto file, boot.find(machine.version));
  if (file && file->tries_left) PH_TRY(boot.bless(machine.version));
  const bool rollback_ends = !versions.rollback_to().empty();
  versions.set_rollback_to({});
  if (versions.is(machine.root_hash, VersionState::good)) {
    if (rollback_ends) save(versions);
    return {};
  }
  versions.set(machine.version, machine.root_hash, VersionState::good);
  return versions.save();
}

}  // namespace

bool listens(const std::string& sockets, uint16_t port) {
  const std::string suffix = fmt::format(":{:04X}", port);
  std::istringstream lines(sockets);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string index, local, remote, state;
    words >> index >> local >> remote >> state;
    if (local.ends_with(suffix) && state == "0A") return true;
  }
  return false;
}

Check network_check(const Machine& machine, const std::string& previous) {
  // A good version runs no check, so the record is read only at the first call.
  return {"network", [machine, previous, before = std::optional<LinkStates>()]() mutable {
            if (!before) before = previous.empty() ? LinkStates{} : previous_interfaces(machine, previous);
            return check_interfaces(*before, present_interfaces());
          }};
}

std::vector<Check> local_checks(const Machine& machine) {
  return {{"daemon", [] { return command_succeeds({"systemctl", "is-active", "--quiet", "posthouse.service"}); }},
          {"firewall", [] { return command_succeeds({"nft", "list", "table", "inet", "posthouse"}); }},
          {"data", [directory = machine.state] { return data_writable(directory); }},
          {"ssh", ssh_listens},
          network_check(machine, other_version(machine))};
}

Result<> mark_good(const Machine& machine) {
  Versions versions = Versions::load(machine.state);
  return record_good(machine, versions);
}

std::string obstacle_to_finalizing(const Machine& machine) {
  const Versions versions = Versions::load(machine.state);
  if (!versions.is(machine.root_hash, VersionState::good))
    return "version " + machine.version + " has not passed its health gate; see `posthouse image list`";
  if (!versions.rollback_to().empty())
    return "version " + versions.rollback_to() + " starts at the next boot; `posthouse image mark-good` cancels that";
  return {};
}

Result<Health> run_health_gate(const Machine& machine, const std::vector<Check>& checks, const GateTimes& times) {
  Versions versions = Versions::load(machine.state);
  if (versions.is(machine.root_hash, VersionState::good)) {
    PH_TRY(record_good(machine, versions));
    return Health{Verdict::good, "version " + machine.version + " is good"};
  }
  const VersionRecord* record = versions.find(machine.root_hash);
  const unsigned starts = record ? record->starts : 0;
  versions.set(machine.version, machine.root_hash, VersionState::installed, starts + 1);
  save(versions);
  if (starts >= kUnfinishedStartsMax)
    if (auto other = select_other_slot(machine))
      return Health{Verdict::start_other,
                    fmt::format("version {} did not finish {} starts; version {} starts instead", machine.version,
                                starts, *other),
                    *other};
  const Result<> passed = pass_gate(checks, times);
  if (passed) {
    PH_TRY(record_good(machine, versions));
    forget_interfaces(machine);
    log_info("version_blessed", {{"version", machine.version}});
    return Health{Verdict::good, "version " + machine.version + " passed the health gate"};
  }
  log_error("health_gate_failed", {{"version", machine.version}, {"detail", passed.error().detail}});
  auto other = select_other_slot(machine);
  if (!other) return std::unexpected(passed.error());
  versions.set(machine.version, machine.root_hash, VersionState::failed);
  save(versions);
  forget_interfaces(machine);
  return Health{Verdict::start_other,
                fmt::format("version {} failed the health gate ({}); version {} starts instead", machine.version,
                            passed.error().detail, *other),
                *other};
}

}  // namespace ph::update
