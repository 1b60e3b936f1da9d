#include "service/fleet/device_desk.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/name.h"
#include "base/printable.h"
#include "core/fleet/action.h"
#include "service/fleet/records.h"
#include "store/access/access_store.h"

namespace ph::fleet {
namespace {

constexpr uint32_t kSupersededPauseMs = 5000;  // two machines with one name would displace each other without an end
constexpr uint32_t kCrowdedPauseMs = 60'000;

bool is_committed(const Result<>& outcome) {
  return outcome || outcome.error().code == table::errors::not_visible;
}

void count_device(uint64_t& count, std::vector<std::string>& names, const std::string& gateway,
                  const std::string& name) {
  if (++count <= AddedDevices::kNamesMax) names.push_back(gateway + "/" + name);
}

std::unexpected<Error> no_room_for_devices(const std::string& gateway) {
  return fail(access::errors::full, fmt::format("{} would have more than {} devices, or the fleet more than {}",
                                                gateway, kGatewayDevicesMax, kFleetDevicesMax));
}

link::Answer devices_pause(const DevicesRequest& request, uint32_t pause_ms) {
  return link::Answer::of(peer::pack(DevicesAnswer{.position = request.position, .pause_ms = pause_ms}));
}

/// A gateway keeps presence only in memory. After its start, the manager knows more about a device that is still away.
SeenDevice seen_after(const DeviceStatus& status, const std::optional<SeenDevice>& before, uint64_t now) {
  SeenDevice out{.serial = status.serial,
                 .revoked = status.revocation.through,
                 .online = status.online,
                 .since = now - std::min(status.seconds, now / 1000) * 1000,
                 .reason = printable(status.reason)};
  if (status.online || !status.reason.empty()) return out;
  out.reason = !before ? "not_seen" : before->online ? "gateway_restarted" : before->reason;
  if (before && !before->online) out.since = before->since;
  return out;
}

}  // namespace

struct DeviceDesk::Adding {
  DeviceBundle bundle;
  std::function<void(const Result<AddedDevices>&)> done;
  size_t next = 0;
  AddedDevices sum{}, planned{};
};

struct DeviceDesk::Revoking {
  std::vector<std::string> gateways;
  std::string name;
  std::function<void(const Result<uint64_t>&)> done;
  uint64_t changed = 0;
  bool changes = false;
};

DeviceDesk::DeviceDesk(Parts parts)
    : parts_(std::move(parts)), book_(parts_.tables, [this](const std::string& gateway) {
        if (const auto open = stop_waiting(gateway)) answer(gateway, open->request, open->done);
      }) {}

// --- additions

void DeviceDesk::add(DeviceBundle bundle, std::function<void(const Result<AddedDevices>&)> done) {
  add_rest(std::make_shared<Adding>(Adding{std::move(bundle), std::move(done)}));
}

void DeviceDesk::add_rest(const std::shared_ptr<Adding>& adding) {
  if (adding->next == adding->bundle.batches.size()) return adding->done(adding->sum);
  const auto plan = [this, adding] {
    adding->planned = adding->sum;
    return admit(adding->bundle.batches[adding->next], adding->bundle.replace, adding->planned);
  };
  parts_.tables.update(plan, [this, adding](const Result<>& outcome) {
    if (!is_committed(outcome)) return adding->done(std::unexpected(outcome.error()));
    adding->sum = adding->planned;
    ++adding->next;
    add_rest(adding);
  });
}

/// Returns false if a replaced gateway, or one with a new plan key, could use only the new batch.
bool DeviceDesk::is_sealed_alike(const BookedDevice& device, const SignedDevices& from,
                                 const DeviceBatch& batch) const {
  const SignedDevices stored = book_.change(batch.gateway, device.added_in).value_or(DeviceChange{}).added;
  if (read_devices(stored).value_or(DeviceBatch{}).signer != batch.signer) return false;
  return device.certificate ||
         (stored.for_gateway.recipient == from.for_gateway.recipient &&
          std::ranges::equal(stored.for_managers, from.for_managers, {}, &PlanSeal::recipient, &PlanSeal::recipient));
}

Result<table::Transaction> DeviceDesk::admit(const SignedDevices& from, bool replace, AddedDevices& sum) const {
  PH_ASSIGN(const DeviceBatch batch, read_devices(from));
  if (batch.serial > now() + kSignerAheadMaxMs)
    return fail(access::errors::invalid, "the devices were signed in the future; check both clocks");
  DeviceChange change{.check = parts_.jobs.loop.random().next(), .added = from};
  std::map<std::pair<uint64_t, bool>, bool> alike;  // by stored change and kind of credential
  const auto is_stored = [&](const BookedDevice& device, const DeviceEntry& entry) {
    const auto [known, fresh] = alike.try_emplace({device.added_in, device.certificate});
    if (fresh) known->second = is_sealed_alike(device, from, batch);
    return known->second && device.offline_seconds == entry.offline_seconds;
  };
  size_t names = 0;
  for (uint32_t index = 0; index < batch.entries.size(); ++index) {
    const DeviceEntry& entry = batch.entries[index];
    const BookedDevice device = book_.device(batch.gateway, entry.name);
    const bool revoked = device.revoked_in != 0 && !device.is_valid(), newer = batch.serial > device.serial;
    if (device.revocation.ends(batch.serial, entry.id) || (revoked && !replace)) {
      count_device(sum.revoked, sum.revoked_names, batch.gateway, entry.name);
    } else if (device.id == entry.id && (!newer || is_stored(device, entry))) {
      ++sum.unchanged;
    } else if (device.is_valid() && device.id != entry.id && !(replace && newer)) {
      count_device(sum.conflicting, sum.conflicting_names, batch.gateway, entry.name);
    } else {
      ++sum.added;
      names += device.added_in == 0 && device.revoked_in == 0 ? 1 : 0;
      change.taken.push_back(index);
      // Only revocations return to a manager that has missed them. It would give a new machine the old credential.
      if (device.is_valid() && device.id != entry.id)
        change.revocations.emplace_back(device.revocation).add(device.serial, device.id);
    }
  }
  if (!book_.has_room(batch.gateway, names)) return no_room_for_devices(batch.gateway);
  table::Transaction out;
  if (!change.taken.empty()) book_.append(batch.gateway, change, out);
  return out;
}

// --- revocations

void DeviceDesk::revoke(std::vector<std::string> gateways, const std::string& name,
                        std::function<void(const Result<uint64_t>&)> done) {
  revoke_rest(std::make_shared<Revoking>(Revoking{std::move(gateways), name, std::move(done)}));
}

void DeviceDesk::revoke_rest(const std::shared_ptr<Revoking>& revoking) {
  if (revoking->gateways.empty()) return revoking->done(revoking->changed);
  const auto plan = [this, revoking] {
    auto out = revocation_of(revoking->gateways.back(), revoking->name);
    revoking->changes = out && !out->changes.empty();
    return out;
  };
  parts_.tables.update(plan, [this, revoking](const Result<>& outcome) {
    if (!is_committed(outcome)) return revoking->done(std::unexpected(outcome.error()));
    revoking->changed += revoking->changes ? 1 : 0;
    revoking->gateways.pop_back();
    revoke_rest(revoking);
  });
}

/// The gateway can have an addition that a restored manager lacks.
Result<table::Transaction> DeviceDesk::revocation_of(const std::string& gateway, const std::string& name) const {
  BookedDevice device = book_.device(gateway, name);
  const SeenDevice seen =
      decode_row<SeenDevice>(parts_.tables.find(seen_device_key(gateway, name))).value_or(SeenDevice{});
  table::Transaction out;
  if (device.revoked_in != 0 && !device.is_valid() && seen.serial <= device.revocation.through) return out;
  if (!book_.has_room(gateway, device.added_in == 0 && device.revoked_in == 0 ? 1 : 0))
    return no_room_for_devices(gateway);
  device.revocation.add(std::max({now(), device.serial, seen.serial}), device.id);
  book_.append(gateway, {.check = parts_.jobs.loop.random().next(), .revocations = {device.revocation}}, out);
  return out;
}

void DeviceDesk::take_returned(const link::Ask& ask, const link::OnAnswer& done) {
  auto returned = peer::unpack<ReturnedDevices>(ask.body);
  if (!returned || !is_name(returned->gateway) ||
      !std::ranges::all_of(returned->revocations, &DeviceRevocation::is_valid))
    return done(link::Answer::refused("the request is damaged"));
  const auto plan = [this, all = std::move(*returned)]() -> Result<table::Transaction> {
    DeviceChange change{.check = parts_.jobs.loop.random().next()};
    for (const DeviceRevocation& theirs : all.revocations) {
      const BookedDevice device = book_.device(all.gateway, theirs.name);
      if (!book_.has_room(all.gateway, device.added_in == 0 && device.revoked_in == 0 ? 1 : 0)) continue;
      DeviceRevocation both = device.revocation;
      both.merge(theirs);
      if (both != device.revocation) change.revocations.push_back(std::move(both));
    }
    table::Transaction out;
    if (!change.revocations.empty()) book_.append(all.gateway, change, out);
    return out;
  };
  parts_.tables.update(plan, [done](const Result<>& outcome) {
    done(is_committed(outcome) ? link::Answer::of({}) : link::Answer::unavailable(outcome.error().detail));
  });
}

// --- changes for gateways

bool DeviceDesk::serve(const link::Ask& ask, const link::OnAnswer& done) {
  if (ask.kind != kDevicesAsk && ask.kind != kPresenceAsk) return false;
  const auto request = ask.kind == kDevicesAsk ? peer::unpack<DevicesRequest>(ask.body) : std::nullopt;
  auto report = ask.kind == kPresenceAsk ? peer::unpack<DeviceReport>(ask.body) : std::nullopt;
  if (parts_.is_revoked(ask.origin))
    done(link::Answer::refused("the key of the gateway is revoked"));
  else if (request)
    wait(ask, *request, done);
  else if (report && report->is_valid())
    take_report(ask.origin, std::move(*report), done);
  else
    done(link::Answer::refused("the request is damaged, or needs a newer manager"));
  return true;
}

bool DeviceDesk::lacks_reports(const std::string& gateway, uint64_t run, uint64_t reported) const {
  const auto mark = decode_row<ReportMark>(parts_.tables.find(seen_device_key(gateway, {})));
  return reported != 0 && (!mark || mark->run != run || mark->number < reported);
}

void DeviceDesk::wait(const link::Ask& ask, const DevicesRequest& request, const link::OnAnswer& done) {
  const std::string& gateway = ask.origin;
  if (const auto old = stop_waiting(gateway)) old->done(devices_pause(old->request, kSupersededPauseMs));
  if (request.wait_ms == 0 || request.position != book_.log(gateway).end() || !parts_.tables.current() ||
      lacks_reports(gateway, request.run, request.reported))
    return answer(gateway, request, done);
  const Row* const row = parts_.registry.find(gateway);
  const std::string relay = ask.hops == 0 ? "" : row ? "via " + row->via : "unknown";
  if (!relay.empty() && relayed_[relay] >= kRelayedMax) return done(devices_pause(request, kCrowdedPauseMs));
  ++relayed_[relay];
  const Duration time = std::min<Duration>(std::chrono::milliseconds(request.wait_ms), kDevicesWaitMax);
  waiting_.emplace(gateway, Waiting{request, done, parts_.jobs.loop.now() + time, relay});
}

std::optional<DeviceDesk::Waiting> DeviceDesk::stop_waiting(const std::string& gateway) {
  auto node = waiting_.extract(gateway);
  if (node.empty()) return std::nullopt;
  if (--relayed_.at(node.mapped().relay) == 0) relayed_.erase(node.mapped().relay);
  return std::move(node.mapped());
}

void DeviceDesk::tick() {
  const Instant until = parts_.manages() && parts_.tables.current() ? parts_.jobs.loop.now() : Instant::max();
  std::vector<std::string> ended;
  for (const auto& [gateway, open] : waiting_)
    if (open.until <= until) ended.push_back(gateway);
  for (const std::string& gateway : ended)
    if (const auto open = stop_waiting(gateway)) answer(gateway, open->request, open->done);
}

void DeviceDesk::answer(const std::string& gateway, const DevicesRequest& request, const link::OnAnswer& done) const {
  if (!parts_.manages() || !parts_.tables.current())
    return done(link::Answer::unavailable("the node is no manager, or has no quorum"));
  if (parts_.is_revoked(gateway)) return done(link::Answer::refused("the key of the gateway is revoked"));
  DevicesAnswer out = book_.changes_after(gateway, request.position);
  out.resend = out.resend || lacks_reports(gateway, request.run, request.reported);
  if (std::ranges::all_of(out.changes, [](const DeviceChange& one) { return one.added.for_managers.empty(); }))
    return done(link::Answer::of(peer::pack(out)));
  // A relay can ask in the name of its gateways, so the secrets are encrypted for the enrolled key.
  auto job = [out = std::move(out), gateway, reseal = parts_.resealer ? parts_.resealer() : nullptr,
              enrolment =
                  decode_row<Enrolment>(parts_.tables.find(kEnrolmentPrefix + gateway))]() -> Result<std::string> {
    DevicesAnswer sealed = out;
    for (DeviceChange& change : sealed.changes) {
      const Plan plan{.name = gateway, .for_managers = std::exchange(change.added.for_managers, {})};
      if (!reseal || !enrolment || plan.for_managers.empty() || change.added.for_gateway.recipient == enrolment->key)
        continue;
      // After a failure, the gateway reports the unreadable secrets, and still gets the later revocations.
      change.added.for_gateway = {enrolment->key, reseal(plan, enrolment->certificate).value_or("")};
    }
    return peer::pack(sealed);
  };
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): the closure owns its copy of `done`, and frees it.
  parts_.jobs.run("secrets", std::move(job), [done](Result<std::string> bytes) {
    done(bytes ? link::Answer::of(std::move(*bytes)) : link::Answer::unavailable(bytes.error().detail));
  });
}

// --- reports

Result<table::Transaction> DeviceDesk::rows_of(const std::string& gateway, const DeviceReport& report) const {
  const table::TableStore& tables = parts_.tables;
  const std::string mark_key = seen_device_key(gateway, {});
  const ReportMark mark = decode_row<ReportMark>(tables.find(mark_key)).value_or(ReportMark{});
  if (lacks_reports(gateway, report.run, report.previous)) return fail(kBadDevices, "an earlier report is missing");
  if (mark.run == report.run && mark.number >= report.number) return table::Transaction{};  // its repetition came first
  table::Transaction out = table::replace_row(
      tables, mark_key, encode_row(ReportMark{report.run, report.number, printable(report.trouble)}));
  DeviceChange returned{.check = parts_.jobs.loop.random().next()};  // that a restore or a takeover has lost
  size_t unlisted = 0, rows = 0;
  for (const DeviceStatus& status : report.devices) {
    const std::string key = seen_device_key(gateway, status.revocation.name);
    BookedDevice device = book_.device(gateway, status.revocation.name);
    if (device.added_in == 0 && device.revoked_in == 0) {
      if (unlisted++ == 0) rows = count_rows(tables, mark_key);
      if (!book_.has_room(gateway, unlisted) || (!tables.find(key) && rows++ > kGatewayDevicesMax)) continue;
    }
    SeenDevice seen = seen_after(status, decode_row<SeenDevice>(tables.find(key)), now());
    seen.run = report.run;
    out.put(key, encode_row(seen));
    if (status.revocation.through <= device.revocation.through) continue;
    device.revocation.merge(status.revocation);
    returned.revocations.push_back(std::move(device.revocation));
  }
  if (!returned.revocations.empty()) book_.append(gateway, returned, out);
  return out;
}

void DeviceDesk::take_report(const std::string& gateway, DeviceReport report, const link::OnAnswer& done) {
  parts_.tables.update([this, gateway, report = std::move(report)] { return rows_of(gateway, report); },
                       [done](const Result<>& outcome) {
                         if (!is_committed(outcome) && outcome.error().code != kBadDevices)
                           return done(link::Answer::unavailable(outcome.error().detail));
                         done(link::Answer::of(peer::pack(PresenceAnswer{!is_committed(outcome)})));
                       });
}

}  // namespace ph::fleet
