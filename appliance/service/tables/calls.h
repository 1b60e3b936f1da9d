// The calls of a replicant to a core, in the service "tables" of port::Peers. codec/peer/fields.h defines the encoding.
// A later version may append members and alternatives; a core answers an unknown call with an error.
#pragma once

#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "codec/peer/fields.h"
#include "port/table_engine.h"

namespace ph::tables::calls {

inline constexpr const char* kService = "tables";
inline constexpr Duration kPollWait = 500ms;  // a core answers a Poll after this time, also without revisions

/// A row, a change or a condition.
struct Entry {
  std::string key;
  std::string value;
  uint64_t revision = 0;
  bool deleted = false;
  PH_FIELDS(key, value, revision, deleted)
};
struct Revision {
  uint64_t number = 0;
  std::vector<Entry> changes;
  PH_FIELDS(number, changes)
};

struct Load {
  PH_FIELDS()
};
struct Head {
  PH_FIELDS()
};
struct Commit {
  std::vector<Entry> conditions;
  std::vector<Entry> changes;
  PH_FIELDS(conditions, changes)
};
struct Page {
  std::string from;
  uint64_t revision = 0;
  PH_FIELDS(from, revision)
};
struct Poll {
  std::string history;
  uint64_t after = 0;
  PH_FIELDS(history, after)
};
using Request = std::variant<Load, Head, Commit, Page, Poll>;

/// The answer to any call.
struct Answer {
  std::string error;                // empty: success
  bool compacted = false;           // kind of the error
  uint64_t load = 0;                // Load: other replicants that the core serves
  std::string history;              // Head
  uint64_t revision = 0;            // Head, Page
  uint64_t changed = 0;             // Head, Commit
  bool committed = false;           // Commit
  std::vector<Entry> rows;          // Page
  bool more = false;                // Page
  std::vector<Revision> revisions;  // Poll
  PH_FIELDS(error, compacted, load, history, revision, changed, committed, rows, more, revisions)
};

inline std::vector<Entry> to_entries(const std::vector<port::TableChange>& changes) {
  std::vector<Entry> out;
  out.reserve(changes.size());
  for (const auto& [key, value] : changes) out.push_back({key, value.value_or(""), 0, !value});
  return out;
}

inline std::vector<port::TableChange> to_changes(const std::vector<Entry>& entries) {
  std::vector<port::TableChange> out;
  out.reserve(entries.size());
  for (const Entry& entry : entries)
    out.push_back({entry.key, entry.deleted ? std::nullopt : std::optional(entry.value)});
  return out;
}

}  // namespace ph::tables::calls
