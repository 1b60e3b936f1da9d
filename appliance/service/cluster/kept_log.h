// KeptLog: records under one prefix of the store, in the order of their ids. Reads include the changes that are not
// written yet, so a reader can reach the end while records are added.
#pragma once

#include "service/cluster/context.h"

namespace ph::cluster {

class KeptLog {
 public:
  using Page = std::map<uint64_t, std::string>;  // by id

  KeptLog(Context& context, ByteView prefix, BatchWriter writer)
      : context_(context), prefix_(prefix), writer_(std::move(writer)) {}

  /// Errors: broker.state_newer, and those of the store.
  Result<> load();
  /// Replaces a record of `old_size` bytes; 0: adds one. An empty value removes it.
  void set(uint64_t id, std::string value, size_t old_size);
  /// Returns about `bytes` of records from an id on. An empty page is the end. Errors: of the store.
  Result<Page> read(uint64_t from, size_t bytes);
  /// Errors: of the store.
  Result<bool> contains(uint64_t id);
  /// Runs `then` when the changes so far are durable.
  void after(port::Task then) { tasks_.push_back(std::move(then)); }
  /// Passes the changes to the writer.
  void flush();

  const KeptTotals& totals() const { return totals_; }
  bool empty() const { return totals_.records == 0 && unwritten_.empty(); }
  /// Returns false if no record has an id up to this one.
  bool may_have(uint64_t upto) const { return totals_.records > 0 && first_ <= upto; }
  size_t unwritten_bytes() const { return unwritten_bytes_; }

 private:
  struct Change {
    std::string value;
    uint64_t batch = 0;
  };

  std::string key_of(uint64_t id) const { return session::keys::of(prefix_, id); }
  void on_written(uint64_t batch, const std::vector<uint64_t>& ids);

  Context& context_;
  const ByteView prefix_;
  const BatchWriter writer_;
  KeptTotals totals_;
  uint64_t first_ = 1;  // no record has a lower id; saves reading the store's tombstones
  std::map<uint64_t, Change> unwritten_;
  size_t unwritten_bytes_ = 0;
  uint64_t batch_ = 0;             // number of the next batch,
  std::vector<uint64_t> changed_;  // its ids,
  std::vector<port::Task> tasks_;  // and the tasks that wait for it
};

}  // namespace ph::cluster
