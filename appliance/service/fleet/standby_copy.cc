#include "service/fleet/standby_copy.h"

#include <algorithm>
#include <iterator>
#include <ranges>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "service/fleet/device_book.h"

namespace ph::fleet {
namespace {

constexpr const char* kCopyMarkKey = stored::prefix("fleet_copy_mark");
constexpr Duration kReturnEvery = 2s;

}  // namespace

StandbyCopy::StandbyCopy(const SuccessionHost& host, Succession& succession, table::TableStore& tables,
                         port::Loop& loop, Seal seal)
    : host_(host), succession_(succession), tables_(tables), loop_(loop), seal_(std::move(seal)) {}

void StandbyCopy::reset() {
  round_ = std::make_shared<Round>();
  trouble_.clear();
}

CopyMark StandbyCopy::mark() const {
  CopyMark out = decode_row<CopyMark>(tables_.find(kCopyMarkKey)).value_or(CopyMark{});
  out.at = std::max(out.at, complete_at_);
  return out;
}

void StandbyCopy::tick() {
  if (!succession_.following().stands_by) return;
  if (!round_->busy && loop_.now() >= round_->due) ask();
  if (!round_->unreturned.empty() && loop_.now() >= round_->returns_at) return_revocations();
}

void StandbyCopy::ask() {
  round_->busy = true;
  round_->position.takeover = succession_.serial();
  round_->position.offset = round_->partial.size();
  succession_.ask_manager({.kind = kCopyAsk, .origin = host_.in_use().node.name, .body = peer::pack(round_->position)},
                          Way::link, guarded(round_, [this](const link::Answer& answer) { take(answer); }));
}

/// The pause grows with the outage, so a short one delays the copy only a little.
void StandbyCopy::pause(const std::string& trouble) {
  if (trouble_.empty() || trouble.empty()) trouble_since_ = loop_.now();
  trouble_ = trouble;
  round_->busy = false;
  round_->due = loop_.now() + std::min<Duration>(loop_.now() - trouble_since_, succession_.options().poll / 3);
}

void StandbyCopy::take(const link::Answer& answer) {
  auto theirs = answer.ok() ? peer::unpack<CopyAnswer>(answer.body) : std::nullopt;
  if (!theirs) return pause(answer.ok() || answer.body.empty() ? "the answer is damaged" : answer.body);
  if (theirs->run == 0) {
    pause({});
    round_->due = loop_.now() + succession_.options().poll / 12;
    return;
  }
  if (theirs->run != round_->position.run)
    *round_ = Round{.position = {.run = theirs->run}, .seen = std::set<std::string>(), .busy = true};
  bool sound = theirs->complete || !theirs->pieces.empty();
  for (CopyPiece& piece : theirs->pieces) sound = sound && add(std::move(piece));
  if (!sound) {
    *round_ = Round{};
    return pause("the answer is damaged, or the manager has too many rows");
  }
  if (!theirs->complete) return ask();
  if (const auto seen = std::exchange(round_->seen, std::nullopt)) {
    remove_unseen(*seen);
    if (host_.in_use().fleet.manager)
      for (const auto& [key, value] : round_->changes)
        std::ranges::move(revocations_in_row(tables_, key), std::back_inserter(round_->devices));
  }
  return_devices();
}

/// A device is revoked here while its gateway is off, and another datacenter takes over before it has copied that. The
/// first copy would erase the only record. So the manager gets the revocations of each row that the copy changes, and
/// the rows stay until it has stored them.
void StandbyCopy::return_devices() {
  if (round_->devices.empty()) return write();
  succession_.ask_manager(
      {.kind = kReturnedDevicesAsk, .origin = host_.in_use().node.name, .body = peer::pack(round_->devices.back())},
      Way::link, guarded(round_, [this](const link::Answer& answer) {
        if (answer.status == link::Answer::Status::unavailable) {
          *round_ = Round{};
          return pause(answer.body);
        }
        if (!answer.ok())
          log_error("device_revocations_refused",
                    {{"gateway", round_->devices.back().gateway}, {"reason", answer.body}});
        round_->devices.pop_back();
        return_devices();
      }));
}

bool StandbyCopy::add(CopyPiece piece) {
  Round& round = *round_;
  if (piece.offset == 0) round.partial.clear();
  round.bytes += piece.key.size() + piece.bytes.size();
  if (!piece.key.starts_with(kFleetRows) || piece.offset != round.partial.size() || round.bytes > table::kTableBytesMax)
    return false;
  round.partial += piece.bytes;
  (piece.continues ? round.position.partial : round.position.after) = piece.change;
  if (piece.continues) return true;
  std::string value = std::exchange(round.partial, {});
  if (piece.removed && piece.key.starts_with(kRevokedPrefix)) return true;
  if (round.seen) round.seen->insert(piece.key);
  round.unreturned.erase(piece.key);
  const table::Row* const own = tables_.find(piece.key);
  if (piece.removed ? !own : own && own->value == value)
    round.changes.erase(piece.key);
  else
    round.changes[piece.key] = piece.removed ? std::nullopt : std::optional(std::move(value));
  return true;
}

/// A manager that was restored from a backup must not take the only record of a gateway or a revocation with it.
void StandbyCopy::remove_unseen(const std::set<std::string>& seen) {
  for (const auto& [key, row] : tables_.scan(kFleetRows)) {
    if (seen.contains(key) || key.starts_with(kEnrolmentPrefix)) continue;
    if (key.starts_with(kRevokedPrefix))
      round_->unreturned.insert(key);
    else
      round_->changes[key] = std::nullopt;
  }
}

std::vector<std::string> StandbyCopy::manager_addresses() const {
  const Path& path = succession_.following().to_manager;
  std::vector<std::string> out = path.addresses;
  for (const settings::Upstream& upstream : host_.in_use().upstreams)
    if (upstream.name == path.upstream)
      for (const auto& each : upstream.addresses) out.push_back(each.address);
  return out;
}

/// A single node writes all changes at once, so its copy is always a state that the manager has had.
void StandbyCopy::write() {
  auto& changes = round_->changes;
  table::Transaction part;
  for (size_t bytes = 0; !changes.empty(); changes.erase(changes.begin())) {
    auto& [key, value] = *changes.begin();
    bytes += key.size() + (value ? value->size() : 0);
    const bool full = part.changes.size() + 1 >= table::kChangesMax || bytes > table::kTransactionBytesMax / 2;
    if (tables_.shared() && full && !part.changes.empty()) break;
    part.changes.push_back({key, std::move(value)});
  }
  const CopyMark fresh{static_cast<uint64_t>(to_unix_ms(loop_.wall_now())), manager_addresses()};
  const CopyMark stored = decode_row<CopyMark>(tables_.find(kCopyMarkKey)).value_or(CopyMark{});
  if (changes.empty() &&
      (!part.changes.empty() || fresh.addresses != stored.addresses || fresh.at >= stored.at + kMarkEvery / 1ms))
    part.put(kCopyMarkKey, encode_row(fresh));
  const auto end = [this, at = fresh.at] {
    complete_at_ = at;
    round_->bytes = 0;
    pause({});
  };
  if (part.changes.empty()) return end();
  tables_.write(std::move(part), guarded(round_, [this, end](const Result<>& outcome) {
                  if (!outcome) {
                    *round_ = Round{};
                    return pause(outcome.error().to_string());
                  }
                  if (!round_->changes.empty()) return write();
                  end();
                  ask();
                }));
}

/// Only a former manager can seal them, so an intruder in another datacenter revokes no gateway. A revocation counts as
/// returned when the copy brings it back.
void StandbyCopy::return_revocations() {
  round_->returns_at = loop_.now() + kReturnEvery;
  ReceiptList list;
  for (const std::string& key : round_->unreturned | std::views::take(ReceiptList::kAtMember)) {
    const table::Row* const row = tables_.find(key);
    Receipt receipt{key.substr(ByteView(kRevokedPrefix).size()), row ? row->value : "",
                    static_cast<uint64_t>(to_unix_ms(loop_.wall_now()))};
    receipt.seal = seal_(receipt);
    if (row && !receipt.seal.empty()) list.all.push_back(std::move(receipt));
  }
  if (list.all.empty()) return round_->unreturned.clear();
  succession_.ask_manager(
      {.kind = link::Ask::Kind::receipts, .origin = host_.in_use().node.name, .body = peer::pack(list)}, Way::link,
      [](const link::Answer&) {});
}

void StandbyCopy::add_alarms(std::vector<admin::Alarm>& to) const {
  if (succession_.following().stands_by && !trouble_.empty() &&
      loop_.now() - trouble_since_ > kPollsBeforeAlarm * succession_.options().poll)
    to.push_back({"fleet_copy_outdated", "fleet", trouble_});
}

}  // namespace ph::fleet
