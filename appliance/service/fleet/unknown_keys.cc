#include "service/fleet/unknown_keys.h"

#include <algorithm>

#include "base/name.h"

namespace ph::fleet {
namespace {

/// An operator can neither adopt nor revoke a missing or shared key, so its row ends by itself.
constexpr uint64_t kUndecidableMs = 24h / 1ms;

bool is_accounted_for(const table::TableStore& tables, const std::string& name, const std::string& key) {
  const auto row = decode_row<EnrolledKey>(tables.find(kEnrolmentPrefix + name));
  return key.empty() ? row.has_value() : (row && row->key == key) || tables.find(kRevokedPrefix + key);
}

}  // namespace

std::vector<UnknownKey> unknown_keys(const table::TableStore& tables, const std::string& name) {
  std::vector<UnknownKey> out = decode_row<UnknownRow>(tables.find(kUnknownPrefix + name)).value_or(UnknownRow{}).keys;
  std::erase_if(out, [&](const UnknownKey& one) { return is_accounted_for(tables, name, one.key); });
  return out;
}

std::string unknown_key_remedy(const std::string& name, const UnknownKey& key) {
  if (key.key.empty()) return "its key is not reported yet: try again in a few minutes";
  return "run `posthouse fleet adopt " + name + "`, or `posthouse fleet revoke " + name + " --key " + to_hex(key.key) +
         "`";
}

bool UnknownKeys::is_new(const std::string& name, const std::string& key) const {
  return !is_accounted_for(tables_, name, key) &&
         std::ranges::none_of(unknown_keys(tables_, name),
                              [&](const UnknownKey& one) { return key.empty() || one.key == key; });
}

void UnknownKeys::seen(const std::string& name, const std::string& key) {
  if (!is_name(name) || !is_new(name, key)) return;
  if (pending_.size() < kNamesMax)
    pending_.emplace(name, key);
  else
    ++dropped_;
}

void UnknownKeys::tick() {
  if (!tables_.current()) return;
  write_pending();
  if (loop_.now() >= sweep_due_) sweep();
}

void UnknownKeys::write_pending() {
  if (pending_.empty() || std::exchange(writing_, true)) return;
  std::vector<Sighting> next;
  for (auto it = pending_.begin(); it != pending_.end() && next.size() < table::kChangesMax / 2 - 1; ++it)
    if (next.empty() || next.back().first != it->first) next.push_back(*it);  // a transaction changes a row once
  tables_.update([this, next]() -> Result<table::Transaction> { return noting(next); },
                 [this, next](const Result<>& outcome) {
                   writing_ = false;
                   if (!outcome) return;  // the next tick repeats it
                   for (const Sighting& one : next) pending_.erase(one);
                   write_pending();
                 });
}

table::Transaction UnknownKeys::noting(const std::vector<Sighting>& sightings) {
  std::set<std::string> enrolled;
  for_each_row<EnrolledKey>(tables_, kEnrolmentPrefix,
                            [&](const std::string&, const EnrolledKey& row) { enrolled.insert(row.key); });
  const auto now = static_cast<uint64_t>(to_unix_ms(loop_.wall_now()));
  const size_t rows = count_rows(tables_, kUnknownPrefix);
  table::Transaction out;
  for (const auto& [name, key] : sightings) {
    if (!is_new(name, key)) continue;
    UnknownRow row{unknown_keys(tables_, name)};
    std::erase_if(row.keys, [](const UnknownKey& one) { return one.key.empty(); });
    if (row.keys.size() >= kKeysOfNameMax || rows + out.changes.size() >= kNamesMax) {
      ++dropped_;
      continue;
    }
    row.keys.push_back({key, now, key.empty() || enrolled.contains(key) ? now + kUndecidableMs : 0});
    // The gateway may have just enrolled at another node of the cluster.
    for (const char* prefix : {kEnrolmentPrefix, kUnknownPrefix})
      out.expect(prefix + name, tables_.revision_of(prefix + name));
    out.put(kUnknownPrefix + name, encode_row(row));
  }
  return out;
}

void UnknownKeys::sweep() {
  sweep_due_ = loop_.now() + 1min;
  const auto ended = [now = static_cast<uint64_t>(to_unix_ms(loop_.wall_now()))](const UnknownKey& one) {
    return one.until != 0 && one.until < now;
  };
  table::Transaction out;
  for_each_row<UnknownRow>(tables_, kUnknownPrefix, [&](const std::string& name, const UnknownRow&) {
    if (out.changes.size() + 1 < table::kChangesMax && std::ranges::all_of(unknown_keys(tables_, name), ended))
      out.expect(kUnknownPrefix + name, tables_.revision_of(kUnknownPrefix + name)).remove(kUnknownPrefix + name);
  });
  if (!out.changes.empty()) tables_.write(std::move(out), [](const Result<>&) {});  // or else at the next sweep
}

void UnknownKeys::add_alarms(std::vector<admin::Alarm>& to) const {
  size_t named = 0;
  for (const auto& [place, row] : tables_.scan(kUnknownPrefix)) {
    const std::string name = place.substr(ByteView(kUnknownPrefix).size());
    const std::vector<UnknownKey> keys = unknown_keys(tables_, name);
    if (keys.empty()) continue;
    if (++named > kAlarmsMax)
      return to.push_back({"fleet_certificate_unknown", "further gateways",
                           "`posthouse fleet certificates --state unknown` lists them"});
    const std::string cause = tables_.find(kEnrolmentPrefix + name)
                                  ? "its certificate has another key than the enrolled one; "
                                  : "the manager has no record of its certificate; ";
    to.push_back({"fleet_certificate_unknown", "gateway " + name, cause + unknown_key_remedy(name, keys.front())});
  }
}

}  // namespace ph::fleet
