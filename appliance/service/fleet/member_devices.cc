#include "service/fleet/member_devices.h"

#include <algorithm>

#include "base/guarded.h"
#include "base/log.h"
#include "service/fleet/records.h"

namespace ph::fleet {
namespace {

constexpr int kSlotsOfPoll = 12;
constexpr Duration kDevicesRetryMax = 5s;
constexpr size_t kSharedDevicesAtOnce = table::kChangesMax / 4 - 1;

}  // namespace

struct MemberDevices::Storing {
  DeviceUpdates updates;
  DevicePosition position;
  bool restarted = false;           // the changes begin at the first one
  std::vector<std::string> part{};  // the devices of the open write
};

MemberDevices::MemberDevices(table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs, Ask ask)
    : tables_(tables), crypto_(crypto), jobs_(jobs), ask_(std::move(ask)), presence_(jobs.loop.now()) {}

void MemberDevices::configure(Options options) {
  options_ = std::move(options);
  presence_.set_slot(options_.poll / kSlotsOfPoll);
  open_.reset();
  changes_ = {};
  reports_.due = {};
}

OwnDevices MemberDevices::stored() const {
  return decode_row<OwnDevices>(tables_.find(own_device_key(name(), {}))).value_or(OwnDevices{});
}

void MemberDevices::tick() {
  if (foreign_) forget_foreign();
  if (!options_.enabled || foreign_) return;
  if (run_ == 0) begin_run();
  if (!changes_.busy && !writing_ && jobs_.loop.now() >= changes_.due) ask_changes();
  report();
}

/// The nodes of a cluster have different names, but share their users.
void MemberDevices::forget_foreign() {
  table::Transaction change = tables_.shared() ? table::Transaction{} : without_foreign_devices(tables_, name());
  foreign_ = !change.changes.empty();
  if (foreign_ && !std::exchange(writing_, true))
    tables_.write(std::move(change), [this](const Result<>&) { writing_ = false; });
}

/// While the link is down, an attempt costs nothing. But an answer of a manager without a quorum does.
void MemberDevices::pause_after_failure(Turn& turn, bool refused) {
  const Instant now = jobs_.loop.now();
  const Duration longest = options_.metered ? options_.poll / kSlotsOfPoll : std::min(kDevicesRetryMax, options_.poll);
  const Instant since = turn.failing.value_or(now);
  turn = {.due = now + (refused ? options_.poll : std::min<Duration>(now - since, longest)), .failing = since};
}

// --- changes

void MemberDevices::ask_changes() {
  const OwnDevices own = stored();
  // New keys can make an addition valid that this gateway has refused.
  const bool again = !own.trouble.empty() && own.keys != options_.trust.keys;
  const DevicesRequest request{again ? DevicePosition{} : own.position, run_, confirmed_,
                               static_cast<uint32_t>(kDevicesWaitMax / 1ms)};
  changes_.busy = true;
  open_ = std::make_shared<bool>();
  ask_({.kind = kDevicesAsk, .origin = name(), .body = peer::pack(request)},
       guarded(open_, [this, request](const link::Answer& answer) { take_changes(answer, request); }));
}

void MemberDevices::take_changes(const link::Answer& answer, const DevicesRequest& request) {
  const Instant now = jobs_.loop.now();
  auto got = answer.ok() ? peer::unpack<DevicesAnswer>(answer.body) : std::nullopt;
  if (!got) return pause_after_failure(changes_, answer.status != link::Answer::Status::unavailable);
  if (got->resend && request.run == run_) begin_run();
  changes_ = {.due = now};
  if (got->position == request.position && got->changes.empty()) {
    const Duration pause = std::min<Duration>(std::chrono::milliseconds(got->pause_ms), options_.poll);
    changes_.due += request.position != stored().position ? options_.poll : pause;
    return;
  }
  for (DeviceChange& change : got->changes) drop_known(change);
  const auto check = [changes = std::move(got->changes), trust = options_.trust, &crypto = crypto_] {
    return Result<DeviceUpdates>(check_device_changes(changes, trust, crypto));
  };
  writing_ = true;
  jobs_.run("gateway", check,
            [this, position = got->position, restarted = request.position.number == 0](Result<DeviceUpdates> updates) {
              if (updates) return store(std::make_shared<Storing>(Storing{std::move(*updates), position, restarted}));
              writing_ = false;
              pause_after_failure(changes_, false);
            });
}

/// Spares the signature and the box if the gateway reads the log again.
void MemberDevices::drop_known(DeviceChange& change) const {
  const DeviceBatch batch = read_devices(change.added).value_or(DeviceBatch{});
  std::erase_if(change.taken, [&](uint32_t index) {
    if (index >= batch.entries.size()) return false;
    const auto own = decode_row<OwnDevice>(tables_.find(own_device_key(name(), batch.entries[index].name)));
    return own && own->serial >= batch.serial;
  });
}

table::Transaction MemberDevices::next_part(Storing& storing) const {
  const std::string own_key = own_device_key(name(), {});
  const OwnDevices before = stored();
  OwnDevices after = storing.restarted ? OwnDevices{} : before;
  table::Transaction out;
  size_t rows = count_rows(tables_, own_key);
  storing.part.clear();
  for (const auto& [device, update] : storing.updates.all) {
    if (tables_.shared() && storing.part.size() == kSharedDevicesAtOnce) return out;
    storing.part.push_back(device);
    if (tables_.find(own_key + device) || rows++ <= kGatewayDevicesMax)
      put_device(tables_, name(), update, jobs_.loop.wall_now(), out);
    else
      storing.updates.trouble = "the gateway has too many devices";
  }
  after.position = storing.position;
  if (!storing.updates.trouble.empty()) after = {after.position, storing.updates.trouble, options_.trust.keys};
  if (after != before) out.put(own_key, encode_row(after));
  return out;
}

void MemberDevices::store(const std::shared_ptr<Storing>& storing) {
  const auto plan = [this, storing]() -> Result<table::Transaction> { return next_part(*storing); };
  tables_.update(plan, [this, storing](const Result<>& outcome) {
    if (!outcome) {
      log_error("devices_not_stored", {{"error", outcome.error().to_string()}});
      writing_ = false;
      return pause_after_failure(changes_, true);
    }
    for (const std::string& device : storing->part) {
      storing->updates.all.erase(device);
      presence_.added(device, jobs_.loop.now());
      presence_.hurry(device);
    }
    if (!storing->updates.all.empty()) return store(storing);
    if (!storing->updates.trouble.empty()) log_error("devices_refused", {{"reason", storing->updates.trouble}});
    writing_ = false;
    news_ = true;
    tick();
  });
}

// --- reports

void MemberDevices::visited(const std::string& user, std::string reason) {
  const bool is_device = !user.empty() && tables_.find(own_device_key(name(), user));
  if (reason.empty()) return presence_.connected(user, is_device, jobs_.loop.now());
  presence_.disconnected(user, is_device, std::move(reason), jobs_.loop.now());
}

void MemberDevices::begin_run() {
  run_ = jobs_.loop.random().next() | 1;
  sent_ = confirmed_ = 0;
  const std::string prefix = own_device_key(name(), {});
  for (const auto& [key, row] : tables_.scan(prefix)) {
    news_ = true;
    if (key.size() > prefix.size()) presence_.hurry(key.substr(prefix.size()));
  }
}

void MemberDevices::report() {
  const Instant now = jobs_.loop.now();
  if (reports_.busy || now < reports_.due) return;
  const std::vector<std::string> due = presence_.due(now, DeviceReport::kDevicesMax);
  if (due.empty() && !news_) return;
  DeviceReport out{.run = run_, .number = ++sent_, .previous = confirmed_, .trouble = stored().trouble};
  constexpr size_t kStatusBytesMax = 448;
  size_t bytes = peer::pack(out).size();
  for (const std::string& device : due) {
    if (bytes + kStatusBytesMax > link::Ask::kBodyMax) break;
    const auto own = decode_row<OwnDevice>(tables_.find(own_device_key(name(), device)));
    DeviceStatus status{.revocation = own ? own->revocation : DeviceRevocation{device},
                        .serial = own ? own->serial : 0};
    presence_.report(status, now);
    if (!own) continue;
    bytes += peer::pack(status).size() + 2;
    out.devices.push_back(std::move(status));
  }
  news_ = false;
  reports_.busy = true;
  ask_({.kind = kPresenceAsk, .origin = name(), .body = peer::pack(out)}, [this, out](const link::Answer& answer) {
    const auto got = answer.ok() ? peer::unpack<PresenceAnswer>(answer.body) : std::nullopt;
    if (!got) {
      news_ = true;
      for (const DeviceStatus& each : out.devices) presence_.hurry(each.revocation.name);
      return pause_after_failure(reports_, answer.status != link::Answer::Status::unavailable);
    }
    reports_ = {};
    if (out.run == run_) confirmed_ = out.number;
    if (out.run == run_ && got->resend) return begin_run();
    report();
  });
}

}  // namespace ph::fleet
