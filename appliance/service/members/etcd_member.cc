#include "service/members/etcd_member.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/backoff.h"
#include "base/log.h"
#include "base/printable.h"

namespace ph::members {
namespace {

constexpr ByteView kDataPrefix = "etcd-";
constexpr char kDamagedData[] = "damaged-etcd";  // the last one
constexpr int kCrashesMax = 3;
constexpr Backoff kRestartBackoff{250ms, 10s};
constexpr Duration kCheckInterval = 2s;
constexpr Duration kStatusInterval = 1s;
constexpr Duration kSilenceMax = 2min;  // then a process that has served before is killed
constexpr Duration kShrinkInterval = 15s;
constexpr uint64_t kFreeBytesMax = uint64_t{32} << 20;  // in the database, unless more is in use

std::vector<std::string> etcd_environment() {
  // etcd would use a proxy even for Unix sockets. Version 3.4 does not start on arm64 without the last variable.
  return {"GOGC=50", "NO_PROXY=*", "NOTIFY_SOCKET=", "ETCD_UNSUPPORTED_ARCH=arm64"};
}

/// Learners exist since version 3.4.
Result<> check_version(const std::string& version) {
  if (etcd_minor_of(version) >= 4) return {};
  return fail(errors::refused, "a core needs etcd 3.4 or a later 3.x, but `etcd --version` prints '" + version + "'");
}

Result<> remove_tree(port::Files& files, const std::string& path) {
  PH_ASSIGN(const auto entries, files.list(path));
  for (const port::DirectoryEntry& entry : entries) {
    const std::string inner = path + "/" + entry.name;
    PH_TRY(entry.kind == port::FileKind::directory ? remove_tree(files, inner) : files.unlink(inner));
  }
  return files.remove_directory(path);
}

}  // namespace

EtcdMember::EtcdMember(Context& context) : context_(context) {
  view_.quota_bytes = context.options.cluster.store.quota.value;
}

std::optional<Result<>> EtcdMember::check_program() {
  if (checker_ || (checked_ && context_.loop.now() < check_at_)) return checked_;
  checked_.reset();
  const auto finish = [this](Result<> result) {
    checked_ = std::move(result);
    check_at_ = context_.loop.now() + kCheckInterval;
    checker_.reset();
  };
  const auto read_version = [this](ByteView line) {
    constexpr ByteView kLabel = "etcd Version: ";
    if (line.starts_with(kLabel)) view_.version = printable(line.substr(kLabel.size()));
  };
  auto checker =
      context_.host.spawn({{"etcd", "--version"}, etcd_environment(), "/", read_version, [this, finish](int) {
                             finish(check_version(view_.version));
                           }});
  if (checker)
    checker_ = std::move(*checker);
  else
    finish(fail(errors::refused, checker.error().detail + "; a core needs the package etcd-server"));
  return checked_;
}

void EtcdMember::tick() {
  const Member* const self = context_.self();
  const Roster& roster = context_.roster();
  const std::string data =
      self && self->in_etcd() ? fmt::format("{}{}-{}-{}", kDataPrefix, roster.id, roster.generation, self->ticket) : "";
  if (data != data_) {
    end_process();
    data_ = data;
    old_data_removed_ = false;
    lost_ticket_ = 0;
    crashes_ = 0;
    start_at_ = {};
    view_.fault.clear();
  }
  remove_old_data();
  const Instant now = context_.loop.now();
  if (data_.empty() || now < start_at_) return;
  if (const Result<> ok = process_ ? tunnel_.update() : start(); !ok) return on_failure(ok.error().detail);
  if (!process_ || calling_ || now < status_at_) return;
  calling_ = true;
  admin_.status([this](const Result<EtcdStatus>& status) {
    calling_ = false;
    view_.leader = false;
    if (status && process_) return on_status(*status);
    if (answered_ && context_.loop.now() - *answered_ > kSilenceMax) on_failure("etcd does not answer");
  });
}

Result<> EtcdMember::start() {
  const auto checked = check_program();
  if (!checked) return {};
  PH_TRY(*checked);
  PH_TRY(check_etcd_version(context_.roster(), context_.options.node_name, view_.version));
  const std::string log = context_.directory() + "/" + data_ + "/member/wal";
  PH_ASSIGN(const auto found, context_.files.stat(log));
  if (!found && context_.record.phase != Phase::founding && context_.self()->state != MemberState::learner) {
    lost_ticket_ = context_.self()->ticket;
    return fail(errors::refused, log + " is missing; the other cores replace this member if they have a quorum");
  }
  PH_TRY(tunnel_.update());
  // etcd does not replace the socket of a killed process, and reports it if the socket remains.
  (void)context_.files.unlink(context_.directory() + "/" + kClientSocket);
  PH_ASSIGN(process_,
            context_.host.spawn({arguments(), etcd_environment(), context_.directory(),
                                 [this](ByteView line) { on_line(line); }, [this](int status) { on_exit(status); }}));
  start_at_ = context_.loop.now();
  view_.running = true;
  log_info("etcd_started", {{"version", view_.version}, {"data", data_}});
  return {};
}

std::vector<std::string> EtcdMember::arguments() const {
  const settings::ClusterStore& store = context_.options.cluster.store;
  const uint64_t ticket = context_.self()->ticket;
  std::string cluster;
  for (const Member& m : context_.roster().members)
    if (m.in_etcd())
      cluster += fmt::format("{}{}={}", cluster.empty() ? "" : ",", etcd_name(m.ticket), etcd_url(m.ticket));
  return {"etcd",
          "--name=" + etcd_name(ticket),
          "--data-dir=" + data_,
          "--listen-peer-urls=" + etcd_url(ticket),
          "--initial-advertise-peer-urls=" + etcd_url(ticket),
          fmt::format("--listen-client-urls=unix://{}", kClientSocket),
          fmt::format("--advertise-client-urls=unix://{}", kClientSocket),
          "--initial-cluster=" + cluster,
          "--initial-cluster-token=" + data_,
          fmt::format("--initial-cluster-state={}", context_.record.phase == Phase::founding ? "new" : "existing"),
          fmt::format("--heartbeat-interval={}", store.heartbeat_interval / 1ms),
          fmt::format("--election-timeout={}", store.election_timeout / 1ms),
          fmt::format("--quota-backend-bytes={}", store.quota.value),
          "--pre-vote",                     // a returning member does not depose the leader
          "--strict-reconfig-check=false",  // it refuses learners while any core is away; remove() protects the quorum
          "--auto-compaction-mode=revision",
          "--auto-compaction-retention=1000",
          "--snapshot-count=5000",  // entries since the last snapshot stay in memory
          "--max-wals=2",
          "--logger=zap",
          "--log-level=error"};
}

void EtcdMember::on_line(ByteView line) {
  if (line.contains("ETCD_UNSUPPORTED_ARCH")) return;
  for (const ByteView cause : {"no space left", "read-only file system", "flag", "conflicting"})
    other_cause_ |= line.contains(cause);
  // The other lines are stack traces and notes of libraries.
  if (!line.starts_with('{') && !line.starts_with("panic") && !line.starts_with("flag") &&
      !line.contains("conflicting"))
    return log_debug("etcd_printed", {{"line", line}});
  last_error_ = printable(line.substr(0, line.find(",\"stacktrace\"")));
  log_warn("etcd_reported", {{"line", last_error_}});
}

void EtcdMember::on_exit(int status) {
  if (stopping_) return end_process();
  ++view_.restarts;
  const bool fatal = (status == 1 || status == 2) && !other_cause_;  // a fatal log line, or a panic
  crashes_ = fatal ? crashes_ + 1 : 0;
  std::string reason = fmt::format("etcd has ended with status {} {}", status, last_error_);
  const Member* const self = context_.self();
  if (crashes_ >= kCrashesMax && context_.record.phase != Phase::founding && self && self->votes()) {
    lost_ticket_ = self->ticket;
    damaged_data_ = data_;
    reason += "; the other cores replace this member if they have a quorum";
  }
  on_failure(std::move(reason));
}

void EtcdMember::stop() {
  stopping_ = true;
  if (process_) process_->terminate();
}

void EtcdMember::end_process() {
  process_.reset();
  tunnel_.close();
  answered_.reset();
  last_error_.clear();
  other_cause_ = false;
  view_.running = view_.leader = view_.no_space = false;
  view_.database_bytes = 0;
}

void EtcdMember::on_failure(std::string reason) {
  const Instant now = context_.loop.now();
  failures_ = now - start_at_ > kRestartBackoff.max ? 1 : failures_ + 1;
  start_at_ = now + kRestartBackoff.delay(failures_, context_.loop.random());
  end_process();
  log_warn("etcd_failed", {{"reason", reason}, {"retry_ms", (start_at_ - now) / 1ms}});
  view_.fault = std::move(reason);
}

void EtcdMember::on_status(const EtcdStatus& status) {
  const Instant now = context_.loop.now();
  answered_ = now;
  status_at_ = now + kStatusInterval;
  if (now - start_at_ > kRestartBackoff.max) {
    crashes_ = 0;
    lost_ticket_ = 0;
  }
  view_.fault.clear();
  view_.leader = status.leader;
  view_.database_bytes = status.database_bytes;
  view_.no_space = false;
  if (status.no_space && !view_.nearly_full()) admin_.permit_writes();
  view_.no_space = status.no_space;
  const bool sparse = status.database_bytes > status.used_bytes + std::max(status.used_bytes, kFreeBytesMax);
  if (now < shrink_at_ || !(sparse || view_.nearly_full())) return;
  calling_ = true;
  admin_.shrink(status.revision, [this, now](const Result<>& shrunk) {
    calling_ = false;
    const Instant end = context_.loop.now();
    shrink_at_ = end + std::max(kShrinkInterval, 20 * (end - now));  // the member serves no request meanwhile
    if (!shrunk) return log_warn("etcd_defragmentation_failed", {{"error", shrunk.error().to_string()}});
    ++view_.defragmentations;
  });
}

/// Deletes the data of earlier members when the present one works, or when the node has left.
void EtcdMember::remove_old_data() {
  const Phase phase = context_.record.phase;
  if (old_data_removed_ || !(phase == Phase::left || (phase == Phase::member && serves() && context_.tables.current())))
    return;
  const auto entries = context_.files.list(context_.directory());
  if (!entries) return;
  old_data_removed_ = true;
  for (const port::DirectoryEntry& entry : *entries)
    if (entry.name.starts_with(kDataPrefix) && entry.name != data_)
      context_.disk.run(
          [&files = context_.files, directory = context_.directory() + "/", name = entry.name,
           damaged = entry.name == damaged_data_] {
            if (damaged) (void)remove_tree(files, directory + kDamagedData);  // usually there is none
            if (const Result<> ok = damaged ? files.rename(directory + name, directory + kDamagedData)
                                            : remove_tree(files, directory + name);
                !ok)
              log_warn("etcd_data_not_removed", {{"error", ok.error().to_string()}});
          },
          [] {});
}

}  // namespace ph::members
