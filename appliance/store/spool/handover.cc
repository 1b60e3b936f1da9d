#include "store/spool/handover.h"

#include <algorithm>
#include <array>
#include <optional>

#include "base/release_rule.h"
#include "store/spool/cursor_entry.h"
#include "store/spool/parked_logs.h"
#include "store/spool/segment_format.h"
#include "store/spool/segment_recovery.h"
#include "store/spool/stream_identity.h"

namespace ph::spool {
namespace {

constexpr std::string_view kCursorEntry = "/cursor";
constexpr std::string_view kDeadEntries = "dead/";

std::string reader_prefix(const std::string& log, const std::string& target) {
  return store_prefix(log) + "t/" + target + "/";
}

/// Removes all entries of the target; with `to` they continue under its name. The name of a target may begin with that
/// of another one, so the entries are taken one by one.
Result<> rename_entries(port::KeyedStore& store, const std::string& from, const std::optional<std::string>& to,
                        port::WriteBatch& batch) {
  const auto take = [&](const std::string& name, const std::string& value, bool keep) {
    batch.remove(from + name);
    if (to && keep) batch.put(*to + name, value);
  };
  for (const char* name : {"cursor", "waited", "stream", "unconfirmed", "spare", "left", "route"}) {
    PH_ASSIGN(auto value, store.get(from + name));
    // `left` and `route` are about the old target.
    if (value) take(name, *value, std::string_view(name) != "left" && std::string_view(name) != "route");
  }
  return store.scan(from + std::string(kDeadEntries), [&](ByteView key, ByteView value) {
    const std::string name(key.substr(from.size()));
    if (name.size() == kDeadEntries.size() + sizeof(uint64_t)) take(name, std::string(value), true);
    return true;
  });
}

}  // namespace

Result<std::vector<LogReader>> readers_of(port::KeyedStore& store, const std::string& log) {
  std::vector<LogReader> out;
  const std::string prefix = store_prefix(log) + "t/";
  PH_TRY(store.scan(prefix, [&](ByteView key, ByteView value) {
    const ByteView name = key.substr(prefix.size());
    const auto cursor = name.ends_with(kCursorEntry) ? decode_cursor(value) : std::nullopt;
    if (!cursor) return true;
    uint64_t needed = cursor->settled;
    for (const LateRange& late : cursor->late)
      if (late.settled < late.last) needed = std::min(needed, late.settled);
    out.push_back({std::string(name.substr(0, name.size() - kCursorEntry.size())),
                   {},
                   cursor->settled,
                   needed,
                   needed,
                   cursor->events});
    return true;
  }));
  PH_ASSIGN(const auto floor, stored_number(store, store_prefix(log) + "floor"));
  for (LogReader& r : out) {
    PH_ASSIGN(auto route, store.get(reader_prefix(log, r.target) + "route"));
    r.route = route.value_or(std::string());
    PH_ASSIGN(const auto spare, store.get(reader_prefix(log, r.target) + "spare"));
    r.spares = spare.has_value();
    PH_ASSIGN(const auto stream, store.get(reader_prefix(log, r.target) + "stream"));
    // The log has released the records whose far acknowledgement nobody awaits.
    if (const auto far = stream ? far_of_link(*stream) : std::nullopt)
      r.needed = Delivery{r.needed, std::max(*far, floor.value_or(kFirstSequence)), true}.first_needed();
  }
  return out;
}

Result<> hand_over(port::KeyedStore& store, const std::string& log, const std::string& from, const std::string& to,
                   const std::string& route) {
  PH_ASSIGN(const auto readers, readers_of(store, log));
  const auto has_cursor = [&](const std::string& target) {
    return std::ranges::find(readers, target, &LogReader::target) != readers.end();
  };
  if (!has_cursor(from)) return {};
  port::WriteBatch batch;
  const std::string entries = reader_prefix(log, to);
  if (from != to)
    PH_TRY(
        rename_entries(store, reader_prefix(log, from), has_cursor(to) ? std::nullopt : std::optional(entries), batch));
  PH_ASSIGN(auto parked, parked_logs(store, log));
  for (auto& [name, entry] : parked) {
    PH_ASSIGN(const auto cursor, store.get(reader_prefix(name, from) + "cursor"));
    if (!cursor || from == to) continue;
    PH_TRY(rename_entries(store, reader_prefix(name, from), reader_prefix(name, to), batch));
    if (has_cursor(to)) entry.events = 0;  // that cursor has not counted them
    batch.put(parked_key(name), peer::pack(entry));
  }
  batch.remove(entries + "left");
  if (route.empty())
    batch.remove(entries + "route");
  else
    batch.put(entries + "route", route);
  return store.write(batch, true);
}

Result<bool> drained(port::KeyedStore& store, const std::string& log) {
  PH_ASSIGN(const auto parked, parked_logs(store, log));
  for (const auto& [name, entry] : parked)
    if (auto empty = drained(store, name); !empty || !*empty) return empty;
  PH_ASSIGN(const auto end, stored_end(store, log));
  PH_ASSIGN(const auto readers, readers_of(store, log));
  return !end || std::ranges::all_of(readers, [&](const LogReader& r) { return r.needed >= end->end; });
}

Result<> forget_reader(port::KeyedStore& store, const std::string& log, const std::string& target) {
  port::WriteBatch batch;
  PH_TRY(rename_entries(store, reader_prefix(log, target), std::nullopt, batch));
  return batch.empty() ? Result<>() : store.write(batch, true);
}

Result<> remove_parked(port::Files& files, port::KeyedStore& store, const std::string& log,
                       const std::string& directory, const std::string& target) {
  PH_ASSIGN(const auto parked, parked_logs(store, log));
  for (const auto& [name, entry] : parked) {
    PH_ASSIGN(const auto cursor, store.get(reader_prefix(name, target) + "cursor"));
    if (cursor || target.empty()) PH_TRY(remove_log(files, store, name, directory + name.substr(log.size())));
  }
  return {};
}

Result<> remove_log(port::Files& files, port::KeyedStore& store, const std::string& log, const std::string& directory) {
  PH_TRY(remove_parked(files, store, log, directory, {}));
  // The store's entries go last: files without them would be taken for the log of a wiped store.
  auto entries = files.list(directory);
  if (!entries && entries.error().code != port::file_errors::not_found) return std::unexpected(entries.error());
  if (entries) {
    for (const port::DirectoryEntry& e : *entries) PH_TRY(files.unlink(directory + "/" + e.name));
    PH_TRY(files.remove_directory(directory));
    PH_TRY(files.sync_directory(directory.substr(0, directory.rfind('/'))));
  }
  port::WriteBatch batch;
  if (main_log_of(log) != log) batch.remove(parked_key(log));
  PH_TRY(store.scan(store_prefix(log), [&](ByteView key, ByteView) {
    batch.remove(std::string(key));
    return true;
  }));
  return batch.empty() ? Result<>() : store.write(batch, true);
}

}  // namespace ph::spool
