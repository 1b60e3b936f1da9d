#include "daemon/wait.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

#include "base/log.h"
#include "host/system/data_disk.h"
#include "io/level_store.h"
#include "io/stopped_store.h"
#include "io/tls/tls.h"
#include "service/admin/alarms_api.h"
#include "service/admin/health_api.h"
#include "service/admin/status.h"

namespace ph {
namespace {

/// Returns whether the disk fails, which is no damage: the same data may be read later.
bool disk_fails(const Error& why) {
  return why.code == io::store_errors::unreadable || why.os_error == EIO;
}

admin::Alarm alarm_of(const Error& why) {
  const std::string text = why.to_string();
  if (why.code == host::kDataDiskMissing) return {"data_disk_missing", "data_dir", why.detail, {}};
  if (why.code == io::store_errors::damaged)
    return {"store_damaged", "data_dir", text + "; nothing is taken in or sent until the store is restored", {}};
  if (disk_fails(why)) return {"disk_failing", "data_dir", text + "; the start is tried again until it succeeds", {}};
  return {"disk_full", "data_dir", text + "; the start waits for room", {}};
}

}  // namespace

bool may_wait(const Error& why) {
  return why.code == io::store_errors::no_space || why.code == port::file_errors::no_space ||
         why.code == io::store_errors::damaged || disk_fails(why);
}

WaitingStart::WaitingStart(const settings::Settings& settings)
    : settings_(settings), signals_(loop_, [this](int) { stopping_ = true; }, [] {}), started_(loop_.now()) {}

Result<> WaitingStart::listen() {
  admin::add_waiting_routes(api_routes_, [this] { return status_document(); });
  api_ = std::make_unique<http::Server>(loop_, api_routes_, http::trust_local_user);
  PH_TRY(api_->listen(loop_, {settings_.api.socket, 0}));
  add_alarm_routes(api_routes_, alarms_);
  if (const auto listens = listen_for_health_checks(); !listens)
    log_warn("api_not_served", {{"error", listens.error().to_string()}});
  // Ready as systemd means it: its start has a time limit, and this may take days.
  host::notify_ready("waits to start");
  watchdog_ = std::make_unique<host::Watchdog>(loop_, std::vector<port::Loop*>{});
  return {};
}

/// The API keys are in the store, so the network gets only the reason.
Result<> WaitingStart::listen_for_health_checks() {
  if (settings_.api.bind.empty()) return {};
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(settings_.api.bind));
  port::ListenOptions options;
  if (settings_.tls && settings_.api.tls.value_or(false)) {
    PH_ASSIGN(options.tls, io::make_tls_server({.certificate_file = settings_.tls->cert,
                                                .key_file = settings_.tls->key,
                                                .peer = io::PeerCertificate::none}));
  }
  admin::add_waiting_health(health_routes_);
  health_ = std::make_unique<http::Server>(
      loop_, health_routes_, [](const http::Request&, const port::Peer&, const auto& done) { done(http::Caller{}); });
  return health_->listen(loop_, at, std::move(options));
}

bool WaitingStart::wait(const Error& why) {
  if (alarms_.list().empty()) log_error("start_waits", {{"error", why.to_string()}});
  if (why.code == io::store_errors::damaged && !std::exchange(salvaged_, true))
    io::salvage_unsynced_appends(settings_.node.data_dir);
  alarms_.update({alarm_of(why)}, loop_.wall_now());
  loop_.run_until([this] { return stopping_; }, kRetry);
  return !stopping_;
}

bool WaitingStart::stopping() {
  return loop_.run_until([this] { return stopping_; }, Duration::zero());
}

std::string WaitingStart::status_document() const {
  admin::Status s;
  s.node = settings_.node.name;
  s.site = settings_.node.site;
  s.process.version = PH_VERSION;
  s.process.pid = static_cast<uint64_t>(::getpid());
  s.now = loop_.wall_now();
  s.process.uptime_seconds =
      static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::seconds>(loop_.now() - started_).count());
  s.alarms = alarms_.list();
  return admin::to_json(s);
}

}  // namespace ph
