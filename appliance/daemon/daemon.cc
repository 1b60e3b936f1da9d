#include "daemon/daemon.h"

#include <algorithm>
#include <cstdlib>

#include "base/limits.h"
#include "base/log.h"
#include "daemon/copied_data.h"
#include "daemon/gateway_certificate.h"
#include "host/notify.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/control_group.h"
#include "io/descriptor_limit.h"
#include "io/inotify.h"
#include "io/process_memory.h"
#include "io/proxy_variables.h"
#include "io/text_file.h"
#include "io/tls/signatures.h"
#include "port/read_range.h"
#include "service/members/record_file.h"

namespace ph {
namespace {

constexpr unsigned kHashThreadsMin = 2;     // one slow hash must not delay all other logins
constexpr size_t kHashesWaitingMax = 2048;  // of one address half of them; further CONNECTs are refused as busy
constexpr int64_t kClockConfirmedSeconds = 5;

std::string first_bytes(port::Files& files, const std::string& path, size_t size) {
  const auto file = files.open(path, port::OpenMode::read);
  return file ? port::read_range(**file, 0, size).value_or("") : "";
}

/// Returns an id of the present boot: a file that shrank over a reboot lost its end in a power cut.
std::string boot_id(port::Files& files) {
  return first_bytes(files, "/proc/sys/kernel/random/boot_id", 36);
}

std::optional<WallTime> hardware_time(port::Files& files) {
  constexpr size_t kDigitsMax = 10;  // until the year 2286
  const std::string seconds = first_bytes(files, "/sys/class/rtc/rtc0/since_epoch", kDigitsMax);
  if (seconds.empty()) return std::nullopt;
  return from_unix_ms(std::strtoll(seconds.c_str(), nullptr, 10) * 1000);
}

/// Returns true if a time server or the hardware clock confirms the wall clock. A machine without a clock battery
/// starts with the time of its last shutdown, which looks plausible. Its hardware clock is then missing, or shows
/// another time.
bool wall_clock_trusted(port::Files& files) {
  const auto is_now = [](int64_t seconds) {
    const int64_t now = to_unix_ms(io::wall_now()) / 1000;
    return seconds >= now - kClockConfirmedSeconds && seconds <= now + kClockConfirmedSeconds;
  };
  if (const auto kernel = io::synchronized_now()) return is_now(to_unix_ms(*kernel) / 1000);
  // ProtectClock= of the unit forbids the question to the kernel.
  if (const auto mark = files.stat("/run/systemd/timesync/synchronized"); mark && *mark) return true;
  const std::optional<WallTime> hardware = hardware_time(files);
  return hardware && is_now(to_unix_ms(*hardware) / 1000);
}

/// Counts the dead letters of earlier runs, one file in each job, so that commits run between them.
void count_dead_letters(port::DiskQueue& disk, dead_letter::DeadLetterFiles& letters) {
  const auto more = std::make_shared<bool>(false);
  disk.run([&letters, more] { *more = letters.count_next_file(); },
           [&disk, &letters, more] {
             if (*more) count_dead_letters(disk, letters);
           });
}

}  // namespace

node::Machine this_machine(port::Files& files) {
  return {.boot_id = boot_id(files), .descriptor_share = io::descriptor_share(SIZE_MAX)};
}

Daemon::Daemon(settings::Settings settings, std::string queue_decisions)
    : settings_(std::make_shared<const settings::Settings>(std::move(settings))),
      queue_decisions_(std::move(queue_decisions)) {}

Daemon::~Daemon() {
  // After a failed open(), too: the loops of the broker stop before the objects that they use are destroyed.
  for (auto& l : worker_loops_) l->stop();
  for (auto& t : worker_threads_)
    if (t.joinable()) t.join();
  // Jobs of the disk thread refer to objects that are destroyed before it.
  if (shares_) shares_->end();
  if (disk_) disk_->finish();
}

Result<> Daemon::open() {
  const Instant started = loop_.now();
  PH_TRY(open_ports());
  PH_ASSIGN(tls_, read_tls(*settings_, fleet_trust_));
  PH_ASSIGN(node::Material material, read_material(*settings_, tls_));
  material.queue_decisions = queue_decisions_;
  PH_ASSIGN(assembly_, node::Assembly::open(settings_, *ports_, std::move(material)));
  PH_ASSIGN(fleet_, Fleet::open(*assembly_, *ports_, tls_, *fleet_trust_));
  monitor_ = std::make_unique<Monitor>(
      Monitor::Parts{*assembly_, *ports_, loop_, worker_loops_, *store_, *fleet_, tls_, stopping_, started});
  warn_of_limits();
  return {};
}

Result<> Daemon::open_api() {
  api_ = std::make_unique<Api>(
      Api::Parts{*assembly_, *ports_, *store_, *monitor_, *fleet_, [this] { return stopping_ || failed_; }});
  return api_->open(tls_);
}

uint64_t connections_max(const settings::Settings& settings) {
  uint64_t most = settings.receiver && !settings.receiver->link.empty() ? settings.receiver->connections_max : 0;
  for (const auto& input : settings.inputs) most += input.connections_max;
  for (const auto& l : settings.listeners) most += l.connections_max;
  return most;
}

/// Warns if the system does not permit limits of the configuration.
void Daemon::warn_of_limits() const {
  const uint64_t wanted = connections_max(*settings_);
  const size_t limit = io::descriptor_limit();
  if (limit == 0 || wanted < io::descriptor_ceiling()) return;
  log_warn("descriptor_limit_low", {{"descriptors_max", limit},
                                    {"connections_max", wanted},
                                    {"effect", "fewer connections than configured; raise LimitNOFILE"}});
}

Result<> Daemon::open_ports() {
  const std::string& dir = settings_->node.data_dir;
  PH_TRY(files_->make_directories(dir));
  for (const char* name : {"spool", "staged", "copies", "dead-letters", "files", "tail-copies"})
    files_->keep_private(dir + "/" + name);
  PH_ASSIGN(store_, io::LevelStore::open_in(dir));
  PH_TRY(adopt_copied_data(*settings_, *files_, *store_));
  PH_TRY(follow_gateway_name(*settings_, *store_));
  const auto membership = members::read_record(*files_, dir);  // the membership reports a damaged record
  PH_TRY(host::replace_records(*store_, dir, membership && membership->in_cluster()));
  disk_ = std::make_unique<io::IoDiskQueue>(loop_);
  shares_ = std::make_unique<io::IoShares>(loop_, *disk_, files_, dir);
  PH_TRY(lock_directories(*settings_));
  const auto make_watcher = [this](port::WatchFn watch) -> Result<std::unique_ptr<port::Watcher>> {
    PH_ASSIGN(auto watcher, io::IoWatcher::make(loop_, std::move(watch)));
    return std::unique_ptr<port::Watcher>(std::move(watcher));
  };
  ports_.emplace(node::Ports{loop_, loop_, *disk_, *files_, *store_, crypto_, make_watcher, this_machine(*files_), {}});
  PH_ASSIGN(ports_->data_level, store_->data_level());
  ports_->machine.memory_bytes = io::memory_size();
  ports_->machine.proxy_variables = io::ignored_proxy_variables();
  ports_->machine.clock_trusted = [this] { return wall_clock_trusted(*files_); };
  ports_->read_secret = io::read_secret;
  ports_->make_signatures = [](std::shared_ptr<port::TlsContext> tls) {
    return std::make_unique<io::TlsSignatures>(std::move(tls));
  };
  ports_->kafka = &kafka_;
  ports_->input_lanes = {nullptr, &jobs_.input_lanes.front(), &jobs_.input_lanes.back()};
  ports_->shares = shares_.get();
  ports_->lock_on_share = [this](port::Strand& strand, const std::string& directory,
                                 const std::string& use) -> Result<> {
    if (locks_.contains(directory)) return {};
    PH_ASSIGN(auto lock, shares_->lock(strand, directory, use));
    locks_[directory] = std::move(lock);
    return {};
  };
  ports_->cluster_host = cluster_host_.get();
  if (node::needs_broker(*settings_)) open_broker_ports();
  return {};
}

void Daemon::open_broker_ports() {
  const unsigned workers = settings_->broker.workers ? settings_->broker.workers : io::processor_count();
  const auto add_loop = [this] {
    auto& loop = worker_loops_.emplace_back(std::make_unique<io::IoLoop>());
    return broker::WorkerPlace{loop.get(), loop.get()};
  };
  const bool clustered = settings_->cluster.enabled();
  for (unsigned i = 0; i < std::min(workers, clustered ? settings::kClusterWorkersMax : 64u); ++i)
    ports_->broker.workers.push_back(add_loop());
  if (clustered) ports_->broker.hub = add_loop();
  jobs_.hashes = std::make_unique<io::IoJobPool>(std::max(kHashThreadsMin, io::processor_count()), kHashesWaitingMax);
  compaction_ = std::make_unique<StoreCompaction>(*store_, loop_);
  ports_->broker.jobs = jobs_.hashes.get();
  ports_->broker.memory_bytes = ports_->machine.memory_bytes;
  log_info("broker_sized", {{"workers", ports_->broker.workers.size()}, {"memory_bytes", ports_->broker.memory_bytes}});
  ports_->broker.version = PH_VERSION;
  ports_->broker.run_workers = [this] {
    run_workers();
    watch_loops();
  };
  ports_->broker.resident_bytes = io::resident_bytes;
  ports_->broker.release_memory = io::release_memory;
  ports_->broker.compact_store = [this](ByteView prefix, port::Task done) {
    compaction_->run(prefix, std::move(done));
  };
}

void Daemon::run_workers() {
  for (auto& l : worker_loops_)
    worker_threads_.emplace_back([loop = l.get()] {
      io::prepare_heap();
      loop->run();
    });
}

void Daemon::watch_loops() {
  std::vector<port::Loop*> workers;
  for (auto& l : worker_loops_) workers.push_back(l.get());
  watchdog_ = std::make_unique<host::Watchdog>(loop_, std::move(workers));
}

/// A directory on a share is locked later, by the strand that uses it.
Result<> Daemon::lock_directories(const settings::Settings& from) {
  const auto lock = [this](const std::string& directory, const std::string& use) -> Result<> {
    if (locks_.contains(directory) || !shares_->locate(directory).share.empty()) return {};
    PH_ASSIGN(locks_[directory], io::DirectoryLock::take(directory, use));
    return {};
  };
  if (from.receiver && !from.receiver->dir.empty() && !locks_.contains(from.receiver->dir)) {
    files_->share(from.receiver->dir);
    if (shares_->locate(from.receiver->dir).share.empty()) PH_TRY(files_->make_directories(from.receiver->dir));
    PH_TRY(lock(from.receiver->dir, "receiver.dir"));
  }
  return from.agent && !from.agent->dir.empty() ? lock(from.agent->dir, "agent.dir") : Result<>();
}

void Daemon::unlock_unused() {
  const settings::Settings& used = *settings_;
  std::erase_if(locks_, [&](const auto& lock) {
    return !(used.receiver && used.receiver->dir == lock.first) && !(used.agent && used.agent->dir == lock.first);
  });
}

void Daemon::run(const std::function<void()>& ready) {
  if (node::BrokerPlane* broker = assembly_->broker()) {
    if (auto ok = broker->broker().start(); !ok) {
      log_error("broker_start_failed", {{"error", ok.error().to_string()}});
      failed_ = ok.error();
      return;
    }
  }
  run_workers();
  if (auto ok = assembly_->events().start(); !ok) failed_ = ok.error();
  monitor_->start(api_->for_monitor());
  count_dead_letters(*disk_, assembly_->storage().dead_letters());
  if (!failed_)
    log_info(
        "posthouse_ready",
        {{"node", settings_->node.name}, {"site", settings_->node.site}, {"node_id", assembly_->storage().id().hex()}});
  if (!failed_) {
    host::notify_ready("node " + settings_->node.name + " at site " + settings_->node.site);
    ready();
    watch_loops();
  }
  if (!failed_) loop_.run_until([this] { return stopping_; }, std::chrono::hours(24 * 36500));
  shut_down();
}

void Daemon::open_listeners() {
  if (stopping_) return;
  if (const auto opened = assembly_->broker()->broker().open_listeners(loop_); !opened) {
    failed_ = opened.error();
    stopping_ = true;
  }
}

void Daemon::stop() {
  loop_.post([this] { stopping_ = true; });
}

void Daemon::shut_down() {
  log_info("posthouse_stopping", {});
  host::notify_stopping();
  monitor_->save();
  api_->stop();
  fleet_->stop();
  std::optional<bool> clean;
  assembly_->stop([&clean](bool all_written) { clean = all_written; });
  loop_.run_until([&clean] { return clean.has_value(); }, std::chrono::minutes(1));
  watchdog_.reset();
  monitor_->stop();
  loop_.run_until([this] { return monitor_->incidents().saved(); }, std::chrono::seconds(5));
  for (auto& l : worker_loops_) l->stop();
  for (auto& t : worker_threads_) t.join();
  worker_threads_.clear();
  log_info("posthouse_stopped", {{"clean", clean.value_or(false)}});
}

}  // namespace ph
