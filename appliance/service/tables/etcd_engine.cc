#include "service/tables/etcd_engine.h"

#include <algorithm>
#include <utility>

namespace ph::tables {
namespace {

constexpr size_t kEtcdResponseMax = 32UL * 1024 * 1024;
constexpr size_t kPageRowsMin = 16;  // so many rows of 1 MiB fit into a response
constexpr Duration kWatchOpenTimeout = 5s;
constexpr Duration kKeepConnection = 10s;

http::Request etcd_request(std::string path, std::string body) {
  return {.method = "POST",
          .target = std::move(path),
          .body = std::move(body),
          .fields = {{"Content-Type", "application/json"}, {"Grpc-Metadata-Hasleader", "true"}}};
}

}  // namespace

EtcdEngine::EtcdEngine(port::Loop& loop, port::Network& network, EtcdOptions options)
    : options_(std::move(options)),
      json_(options_.prefix),
      endpoint_(loop.random().below(options_.endpoints.size())),
      client_(loop, network) {
  PH_ASSERT(!options_.endpoints.empty(), "etcd needs an endpoint");
}

http::Destination EtcdEngine::destination(Duration timeout) const {
  return {.endpoint = options_.endpoints[endpoint_],
          .tls = options_.tls,
          .timeout = timeout,
          .response_max = kEtcdResponseMax,
          .keep = kKeepConnection};
}

template <class T, class Read>
void EtcdEngine::call(std::string path, std::string body, Duration timeout, Read read, Done<T> done) {
  client_.send(destination(timeout), etcd_request(std::move(path), std::move(body)),
               [this, used = endpoint_, read, then = std::move(done)](Result<http::Response> response) mutable {
                 Result<T> result = response
                                        ? read(response->body)
                                        : fail(port::table_errors::unavailable, "etcd: " + response.error().detail);
                 if (!result) leave_endpoint(used);
                 then(std::move(result));
               });
}

void EtcdEngine::leave_endpoint(size_t failed) {
  if (failed != endpoint_ || options_.endpoints.size() == 1) return;
  endpoint_ = (endpoint_ + 1) % options_.endpoints.size();
  end_watch({port::table_errors::unavailable, "the endpoint has failed"});
}

void EtcdEngine::head(Duration timeout, Done<port::TableHead> done) {
  call(
      "/v3/kv/txn", json_.head_request(), timeout, [this](ByteView body) { return json_.head(body); }, std::move(done));
}

void EtcdEngine::commit(const port::TableTransaction& transaction, Duration timeout, Done<port::TableOutcome> done) {
  call(
      "/v3/kv/txn", json_.commit_request(transaction), timeout, [this](ByteView body) { return json_.outcome(body); },
      std::move(done));
}

/// etcd limits a page by rows only. Pages therefore shrink after each failure, until a whole snapshot has been read.
void EtcdEngine::page(const std::string& from, uint64_t revision, Duration timeout, Done<port::TablePage> done) {
  call<port::TablePage>(
      "/v3/kv/range", json_.page_request(from, revision, page_rows_), timeout,
      [this, revision](ByteView body) { return json_.page(body, revision); },
      [this, then = std::move(done)](Result<port::TablePage> read) mutable {
        if (!read) page_rows_ = std::max(page_rows_ / 4, kPageRowsMin);
        if (read && !read->more) page_rows_ = kPageRowsMax;
        then(std::move(read));
      });
}

void EtcdEngine::watch(const std::string&, uint64_t after, OnRevisions deliver) {
  client_.cancel(watch_request_);
  watch_input_.clear();
  deliver_ = std::move(deliver);
  http::Destination to = destination(kWatchOpenTimeout);
  to.on_part = [this](ByteView part) { on_watch_part(part); };
  watch_request_ =
      client_.send(to, etcd_request("/v3/watch", json_.watch_request(after)), [this](const Result<http::Response>&) {
        end_watch({port::table_errors::unavailable, "etcd has ended the watch"});
      });
}

void EtcdEngine::on_watch_part(ByteView part) {
  while (deliver_ && !part.empty()) {
    const size_t end = part.find('\n');
    watch_input_.append(part.substr(0, end));
    if (watch_input_.size() > kEtcdResponseMax)  // a snapshot has pages
      return end_watch({port::table_errors::compacted, "too many changes for a watch"});
    if (end == ByteView::npos) return;
    part.remove_prefix(end + 1);
    auto revisions = json_.revisions(std::exchange(watch_input_, {}));
    if (!revisions) return end_watch(std::move(revisions.error()));
    deliver_(std::move(revisions));
  }
}

/// The connection may be on the stack, so the next watch() closes it.
void EtcdEngine::end_watch(Error why) {
  if (const OnRevisions deliver = std::exchange(deliver_, nullptr)) deliver(std::unexpected(std::move(why)));
}

}  // namespace ph::tables
