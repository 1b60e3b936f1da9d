#include "service/fleet/succession.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/stored_records.h"
#include "service/fleet/rollout_api.h"

namespace ph::fleet {
namespace {

constexpr const char* kTakeoverKey = stored::prefix("fleet_takeover");
constexpr int kRarePolls = 10;
constexpr int kStrangerPollsMax = 5;  // each such request costs a TLS handshake
constexpr Duration kUnlinkedMin = 10s;

bool carries_requests(const settings::Upstream& upstream) {
  return upstream.protocol == settings::Protocol::link && upstream.tls.value_or(false);
}

/// A relay sends events to its manager, and a datacenter only requests.
bool is_datacenter(const settings::Settings& own) {
  const auto to_manager = [&](const settings::Route& route) {
    return std::ranges::any_of(route.to, [&](const settings::Target& to) { return to.name() == own.fleet.upstream; });
  };
  return own.fleet.manager || (!own.fleet.issuers.empty() && std::ranges::none_of(own.routes, to_manager));
}

Path path_to_successor(const settings::Settings& own, const Takeover& takeover) {
  for (const settings::Upstream& upstream : own.upstreams)
    if (carries_requests(upstream) && upstream.name == takeover.manager) return {upstream.name};
  const auto is_named = [&](const auto& one) { return std::ranges::count(takeover.addresses, one.address) > 0; };
  for (const settings::Upstream& upstream : own.upstreams)
    if (carries_requests(upstream) && std::ranges::any_of(upstream.addresses, is_named)) return {upstream.name};
  // Otherwise a relay is in between, which follows the takeover itself.
  return is_datacenter(own) ? Path{{}, takeover.addresses} : Path{own.fleet.upstream};
}

/// `takeover` is null if the node knows none, or if it names this node.
Following following_of(const settings::Settings& own, const Takeover* takeover) {
  if (!own.fleet.manager && own.fleet.upstream.empty()) return {};
  if (!takeover && own.fleet.manager) return {.manages = true};
  Following out{.stands_by = is_datacenter(own), .to_manager = {own.fleet.upstream}};
  if (!takeover) return out;
  out.to_manager = path_to_successor(own, *takeover);
  for (const settings::Upstream& upstream : own.upstreams)
    if (carries_requests(upstream) && upstream.name != out.to_manager.upstream &&
        (upstream.name == own.fleet.upstream || std::ranges::count(takeover->former, upstream.name) > 0))
      out.former.push_back(upstream.name);
  return out;
}

}  // namespace

Succession::Succession(SuccessionHost& host, table::TableStore& tables, const port::Crypto& crypto, const Jobs& jobs)
    : host_(host),
      tables_(tables),
      crypto_(crypto),
      jobs_(jobs),
      linked_at_(jobs.loop.now()),
      watch_(tables.watch(kTakeoverKey, [this](const table::Keys&) { load(); })) {}

void Succession::configure() {
  load();
  renew(false);
}

/// Another node of the cluster may have written the row, or a snapshot may have set it back.
void Succession::load() {
  auto row = decode_row<TakeoverRow>(tables_.find(kTakeoverKey)).value_or(TakeoverRow{});
  auto stored = read_takeover(row.bytes);
  if (stored && stored->serial > serial()) follow(std::move(*stored), row);
  if (row.bytes == row_.bytes) row_.returned |= row.returned;
  unsaved_ = takeover_ && (!stored || stored->serial < serial() || row.returned != row_.returned);
}

void Succession::follow(Takeover takeover, TakeoverRow row) {
  log_info("fleet_manager_changed", {{"manager", takeover.manager}, {"serial", takeover.serial}});
  takeover_ = std::move(takeover);
  row_ = std::move(row);
  unsaved_ = true;
  for (auto& [path, contact] : contacts_) contact.asked.reset();
  renew(true);
}

void Succession::renew(bool news) {
  const settings::Settings& own = host_.in_use();
  Following fresh = following_of(own, takeover_ && !host_.is_here(takeover_->manager) ? &*takeover_ : nullptr);
  options_ = own.fleet;
  if (!fresh.manages) options_.manager.reset();
  if (!fresh.to_manager.upstream.empty()) options_.upstream = fresh.to_manager.upstream;
  if (!news && fresh == following_) return;
  following_ = std::move(fresh);
  host_.followed();
}

void Succession::offer(const std::string& bytes, const MemberHost::Done<>& done) {
  const auto verify = [bytes, trusted = plan_verifier(crypto_, options_.keys)] {
    return read_takeover(bytes, trusted);
  };
  jobs_.run("takeovers", verify, [this, bytes, done](Result<Takeover> takeover) {
    if (!takeover) return done(std::unexpected(takeover.error()));
    if (takeover->serial > serial())
      follow(std::move(*takeover), {bytes, static_cast<uint64_t>(to_unix_ms(jobs_.loop.wall_now()))});
    save();
    done({});
  });
}

void Succession::save() {
  if (unsaved_ && !std::exchange(saving_, true)) store([this](const Result<>&) { saving_ = false; });
}

void Succession::store(table::Done done) {
  const auto plan = [this]() -> Result<table::Transaction> {
    load();
    return unsaved_ ? table::replace_row(tables_, kTakeoverKey, encode_row(row_)) : table::Transaction();
  };
  tables_.update(plan, std::move(done));
}

void Succession::ask_manager(link::Ask ask, Way way, link::OnAnswer done) {
  host_.ask(following_.to_manager, std::move(ask), way,
            [this, sent = serial(), done = std::move(done)](link::Answer answer) {
              done(sent == serial() ? std::move(answer) : link::Answer::unavailable("the manager has changed"));
            });
}

// --- the exchange with other nodes

void Succession::serve(const link::Ask& ask, const link::OnAnswer& done) {
  const auto theirs = peer::unpack<TakeoverNews>(ask.body);
  if (!theirs) return done(link::Answer::refused("the request is damaged"));
  const auto answer = [this, done, known = theirs->serial](const Result<>&) {
    done(link::Answer::of(peer::pack(TakeoverNews{serial(), known < serial() ? row_.bytes : ""})));
  };
  theirs->serial > serial() && !theirs->bytes.empty() ? offer(theirs->bytes, answer) : answer({});
}

/// A gateway with one upstream has no choice, so it does not ask. A manager that has taken over keeps asking the former
/// one, which would otherwise learn of it only from a gateway.
std::vector<Path> Succession::paths() const {
  if (options_.keys.empty()) return {};
  if (following_.manages) {
    Path former{{}, takeover_ ? host_.copied_from() : std::vector<std::string>()};
    return former.empty() ? std::vector<Path>() : std::vector{std::move(former)};
  }
  if (following_.to_manager.empty()) return {};
  std::vector<Path> out = {following_.to_manager};
  for (const settings::Upstream& upstream : host_.in_use().upstreams)
    if (carries_requests(upstream) && upstream.name != out.front().upstream) out.push_back({upstream.name});
  if (out.size() == 1 && options_.issuers.empty() && !following_.stands_by) out.clear();
  return out;
}

Duration Succession::pause(const Path& path, const Contact& contact, bool manager_lost) const {
  const Duration soon = options_.poll / 3;
  if (contact.strangers > 0)
    return std::min<Duration>(soon * (1 << std::min(contact.strangers - 1, 4U)), kStrangerPollsMax * options_.poll);
  // A new manager has the news first, so a gateway rarely asks the present one.
  const bool rare = contact.refused || (path == following_.to_manager && options_.issuers.empty());
  const Duration usual = rare ? kRarePolls * options_.poll : manager_lost ? soon : options_.poll;
  const auto is_metered = [&](const settings::Upstream& one) { return one.metered && one.name == path.upstream; };
  return std::ranges::any_of(host_.in_use().upstreams, is_metered) ? kRarePolls * usual : usual;
}

void Succession::tick() {
  if (takeover_ && tables_.shared()) renew(false);  // the members of the cluster may have changed
  save();
  const Instant now = jobs_.loop.now();
  const std::vector<Path> all = paths();
  std::erase_if(contacts_, [&](const auto& old) { return std::ranges::count(all, old.first) == 0; });
  const auto is_open = [this](const Path& path) { return path.upstream.empty() || host_.connected(path.upstream); };
  if (all.empty() || std::ranges::any_of(all, is_open)) linked_at_ = now;
  // After a long absence, the certificate has expired, and only the new manager can renew it.
  const bool stranger = options_.enrols && now - linked_at_ >= kUnlinkedMin;
  for (const Path& path : all) {
    Contact& contact = contacts_[path];
    const bool open = is_open(path);
    if (std::exchange(contact.connected, open) != open) contact.asked.reset();
    if (open) contact.strangers = 0;
    if (contact.asking || !(open || (stranger && path != following_.to_manager))) continue;
    if (contact.asked && now < *contact.asked + pause(path, contact, !is_open(following_.to_manager))) continue;
    if (!open) ++contact.strangers;
    exchange(path, open ? Way::link : Way::undated);
  }
}

void Succession::exchange(const Path& path, Way way) {
  Contact& contact = contacts_[path];
  contact.asking = true;
  contact.asked = jobs_.loop.now();
  const TakeoverNews own{serial(), contact.outdated ? row_.bytes : ""};
  host_.ask(path, {.kind = kTakeoverAsk, .origin = host_.in_use().node.name, .body = peer::pack(own)}, way,
            [this, path, sent = own.serial](const link::Answer& answer) { take_news(path, sent, answer); });
}

void Succession::take_news(const Path& path, uint64_t sent, const link::Answer& answer) {
  const auto found = contacts_.find(path);
  if (found == contacts_.end()) return;
  Contact& contact = found->second;
  contact.asking = false;
  contact.refused = answer.status == link::Answer::Status::refused;
  const auto theirs = answer.ok() ? peer::unpack<TakeoverNews>(answer.body) : std::nullopt;
  if (!theirs) return;
  if (!std::exchange(contact.outdated, theirs->serial < serial()) && contact.outdated) contact.asked.reset();
  if (sent == serial() && drops_queued() && std::ranges::count(following_.former, path.upstream) > 0)
    unsaved_ = row_.returned = true;
  if (theirs->serial <= serial()) return;
  offer(theirs->bytes, [upstream = path.upstream](const Result<>& outcome) {
    if (!outcome) log_warn("takeover_rejected", {{"upstream", upstream}, {"reason", outcome.error().detail}});
  });
}

}  // namespace ph::fleet
