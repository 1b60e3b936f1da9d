// SessionQuery: asks all workers about their sessions, and gives one answer to the event plane. A session that moves
// between workers at that moment can be missing.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "port/client_inspector.h"
#include "port/loop.h"
#include "port/session_directory.h"

namespace ph::broker {

class Worker;

class SessionQuery final : public port::SessionDirectory, public port::ClientInspector {
 public:
  explicit SessionQuery(port::Loop* event_loop) : event_loop_(event_loop) {}
  void set_workers(std::vector<Worker*> workers) { workers_ = std::move(workers); }

  void sessions(const port::SessionChoice& choice, const port::ListPage& page,
                std::function<void(port::SessionList)> answer) override;
  void subscriptions(const port::SubscriptionChoice& choice, const port::ListPage& page,
                     std::function<void(port::SubscriptionList)> answer) override;
  void remove(const port::SessionChoice& choice, std::function<void(uint64_t removed)> answer) override;
  void disconnect(const std::string& client_id, std::function<void(uint64_t closed)> answer) override;
  void change_subscriptions(const std::string& client_id, std::vector<port::SubscriptionChange> changes,
                            std::function<void(std::optional<uint8_t> refusal)> answer) override;
  void top_clients(std::function<void(std::vector<port::ClientTraffic>)> answer) override;
  void messages(const std::string& client_id, bool in_flight,
                std::function<void(std::optional<port::QueuedMessages>)> answer) override;

  /// As port::Evictor::redirect() and close_connections().
  void redirect(const std::optional<std::string>& server_reference);
  void evict(uint64_t count);

 private:
  /// Calls read(worker) on each worker, and answers with all results.
  template <class Part, class Read>
  void read_all(Read read, std::function<void(std::vector<Part>&)> answer);
  /// Calls `read` on each worker, and merges the results by the positions of their rows.
  template <class List, class Read>
  void gather(const port::ListPage& page, Read read, std::function<void(List)> answer);
  /// Calls change(worker, done) on each worker. Answers with the sum of the results when all copies of `done` are gone.
  template <class Change>
  void change_all(Change change, std::function<void(uint64_t)> answer);

  std::vector<Worker*> workers_;
  port::Loop* event_loop_;
};

}  // namespace ph::broker
