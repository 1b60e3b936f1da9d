// EtcdEngine: the port::TableEngine of a core, over the JSON gateway of etcd 3.4 or later. Event plane's loop.
//
// The endpoint is the Unix socket of the node's own member, or one of an existing etcd. The engine begins with a random
// endpoint, so that a dead one does not stop each new engine, and takes the next one after a failed call. Each request
// demands a leader, so a member without a quorum refuses at once and ends its watches.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "port/table_engine.h"
#include "service/http/client.h"
#include "service/tables/etcd_json.h"

namespace ph::tables {

struct EtcdOptions {
  std::vector<port::Endpoint> endpoints;  // at least one
  std::shared_ptr<port::TlsContext> tls;  // null: plain
  std::string prefix = "/posthouse/";     // of all keys
};

class EtcdEngine final : public port::TableEngine {
 public:
  EtcdEngine(port::Loop& loop, port::Network& network, EtcdOptions options);

  void head(Duration timeout, Done<port::TableHead> done) override;
  void commit(const port::TableTransaction& transaction, Duration timeout, Done<port::TableOutcome> done) override;
  void page(const std::string& from, uint64_t revision, Duration timeout, Done<port::TablePage> done) override;
  void watch(const std::string& history, uint64_t after, OnRevisions deliver) override;
  std::string source() const override { return "etcd at " + options_.endpoints[endpoint_].to_string(); }

 private:
  static constexpr size_t kPageRowsMax = 1024;

  http::Destination destination(Duration timeout) const;
  template <class T, class Read>
  void call(std::string path, std::string body, Duration timeout, Read read, Done<T> done);
  void leave_endpoint(size_t failed);
  void on_watch_part(ByteView part);
  void end_watch(Error why);

  const EtcdOptions options_;
  const EtcdJson json_;
  size_t endpoint_ = 0;
  size_t page_rows_ = kPageRowsMax;
  uint64_t watch_request_ = 0;
  std::string watch_input_;  // an incomplete line
  OnRevisions deliver_;      // null: the watch has ended
  http::Client client_;
};

}  // namespace ph::tables
