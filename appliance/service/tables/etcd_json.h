// Requests and responses of etcd's JSON gateway (API v3), as far as the regular tables use them. Pure.
//
// A row has the etcd key <prefix><key>. Each transaction also puts the key <prefix> itself, the head. Its revision is
// the one that a watch must reach; the revision of etcd also increases with the writes of other applications.
// Errors: table.compacted, and table.unavailable with the message of etcd.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "port/table_engine.h"

namespace ph::tables {

class EtcdJson {
 public:
  /// Appends '/' to a prefix that does not end with it.
  explicit EtcdJson(std::string prefix) : prefix_(prefix.ends_with('/') ? std::move(prefix) : prefix + '/') {}

  std::string head_request() const;
  std::string commit_request(const port::TableTransaction& transaction) const;
  std::string page_request(const std::string& from, uint64_t revision, size_t rows_max) const;
  std::string watch_request(uint64_t after) const;

  Result<port::TableHead> head(ByteView response) const;
  Result<port::TableOutcome> outcome(ByteView response) const;
  /// `revision` is that of the request.
  Result<port::TablePage> page(ByteView response, uint64_t revision) const;
  /// Reads one line of a watch. etcd never divides a revision between lines.
  Result<std::vector<port::TableRevision>> revisions(ByteView line) const;

 private:
  std::string key(ByteView row) const;
  std::string range_end() const;

  std::string prefix_;
};

}  // namespace ph::tables
