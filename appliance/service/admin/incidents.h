// Incidents: the node's record of losses and damage (incident_kinds.h). Components only count. This class compares each
// count with its previous value, stores the increase, and has an alarm for it until an operator resolves it. So the
// alarm outlives the process, the counter and the route. Event plane's loop.
//
// Store key n/incident/CODE/ABOUT: u8 version; sized code, about, text; varint open, resolved, count, since_ms.
// Records with another version or an unknown code stay untouched. A crash can lose the last second of a count that is
// only in memory.
//
// Bound: kSubjectsMax records for each code. Further subjects share the record kOthers.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/admin/alarms.h"
#include "service/admin/incident_kinds.h"
#include "service/admin/status.h"

namespace ph::admin {

class Incidents {
 public:
  static constexpr size_t kSubjectsMax = 100;
  static constexpr std::string_view kOthers = "others";

  /// Writes entries in the order of the calls, and runs the task when they are durable.
  using Write = std::function<void(port::WriteBatch, port::Task)>;
  /// Ends the alarms of a subject, or all if `about` is empty, and returns their number. It requests its writes before
  /// it returns.
  using Resolver = std::function<size_t(const std::string& about)>;

  explicit Incidents(Write write) : write_(std::move(write)) {}

  /// Reads the records of earlier runs. One that is unreadable becomes an incident itself.
  void load(port::KeyedStore& store, WallTime now);
  /// Records the counts in `present`, and replaces them by the alarms of all unresolved incidents. These come last, so
  /// that the past displaces no present fault from the list.
  void update(std::vector<Alarm>& present, WallTime now);
  /// Call after the last update() with the counts of components that a reload destroys.
  void note_reload();

  /// Lets resolve() end the alarms of a component that keeps its own state.
  void add_resolver(std::string code, Resolver resolver) { resolvers_[std::move(code)] = std::move(resolver); }
  /// As Resolver; continue with save(). Returns nullopt if alarms of this code end only with their cause.
  std::optional<size_t> resolve(const std::string& code, const std::string& about);
  /// Runs `durable` when all changes are on disk.
  void save(port::Task durable);
  bool saved() const { return *writes_ == 0 && !changed(); }

  /// Returns the losses, also the resolved ones.
  std::vector<LossRow> losses() const;

 private:
  using Key = std::pair<std::string, std::string>;  // code, about
  struct Record {
    const IncidentKind* kind = nullptr;
    std::string text;
    uint64_t open = 0;
    uint64_t resolved = 0;
    uint64_t count = 0;  // the latest one
    WallTime since{};
    // Only in memory:
    uint64_t ahead = 0;    // part of `open` that the count has lost in a crash, and will probably get again
    bool current = false;  // `count` is from the component that exists now
    bool changed = false;

    void take(const Alarm& report, WallTime now);
    std::string describe(uint64_t amount) const;
  };

  bool load_record(ByteView value);
  std::optional<Key> place(const Alarm& report, const IncidentKind& kind);
  bool changed() const;

  Write write_;
  std::map<Key, Record> records_;
  std::map<std::string, Resolver> resolvers_;
  std::shared_ptr<size_t> writes_ = std::make_shared<size_t>(0);  // not yet durable
};

}  // namespace ph::admin
