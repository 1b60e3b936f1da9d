#include "service/broker/session_query.h"

#include <algorithm>
#include <atomic>
#include <memory>

#include "service/broker/session_listing.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

/// Leaves the rows of the page.
template <class List>
void cut(List& list, const port::ListPage& page) {
  auto& rows = list.rows;
  std::ranges::sort(rows, {}, [](const auto& row) { return row.position(); });
  if (rows.size() > page.skip + page.rows_max) {
    rows.resize(page.skip + page.rows_max);
    list.more = true;
  }
  rows.erase(rows.begin(), rows.begin() + static_cast<std::ptrdiff_t>(std::min(page.skip, rows.size())));
}

void evict_clients(Worker& worker, uint64_t count) {
  std::vector<ClientConnection*> chosen;
  for (const auto& [id, connection] : worker.connections().all()) {
    if (chosen.size() == count) break;
    if (connection->channel().open()) chosen.push_back(connection.get());
  }
  worker.context().counters.redirected.add(chosen.size());
  for (ClientConnection* c : chosen) c->visit.dismiss(Cause::redirected);
}

std::vector<ClientConnection*> connections_of(Worker& worker, const std::string& client_id) {
  port::SessionChoice choice;
  choice.client_ids = {client_id};
  choice.connected = true;
  std::vector<ClientConnection*> out;
  for (const Client* c : find_sessions(worker.context(), choice)) out.push_back(c->connection);
  return out;
}

}  // namespace

template <class Part, class Read>
void SessionQuery::read_all(Read read, std::function<void(std::vector<Part>&)> answer) {
  struct Gathered {
    std::vector<Part> parts;
    std::function<void(std::vector<Part>&)> answer;
  };
  auto all = std::make_shared<Gathered>();  // used on the event loop only
  all->answer = std::move(answer);
  for (Worker* worker : workers_)
    worker->context().loop.post([worker, read, all, loop = event_loop_, count = workers_.size()] {
      loop->post([all, count, part = read(*worker)]() mutable {
        all->parts.push_back(std::move(part));
        if (all->parts.size() == count) std::exchange(all->answer, nullptr)(all->parts);
      });
    });
}

template <class List, class Read>
void SessionQuery::gather(const port::ListPage& page, Read read, std::function<void(List)> answer) {
  const auto of_worker = [read](Worker& worker) { return read(worker.context()); };
  read_all<List>(of_worker, [page, answer = std::move(answer)](std::vector<List>& parts) {
    List sum;
    sum.count = 0;
    for (List& part : parts) {
      std::ranges::move(part.rows, std::back_inserter(sum.rows));
      sum.count = sum.count && part.count ? std::optional(*sum.count + *part.count) : std::nullopt;
      sum.more = sum.more || part.more;
    }
    cut(sum, page);
    answer(std::move(sum));
  });
}

void SessionQuery::top_clients(std::function<void(std::vector<port::ClientTraffic>)> answer) {
  using Rows = std::vector<port::ClientTraffic>;
  const auto read = [](Worker& worker) { return list_top_clients(worker.connections(), worker.context().loop.now()); };
  read_all<Rows>(read, [answer = std::move(answer)](std::vector<Rows>& parts) {
    Rows all;
    for (Rows& part : parts) std::ranges::move(part, std::back_inserter(all));
    port::keep_top_clients(all);
    answer(std::move(all));
  });
}

void SessionQuery::messages(const std::string& client_id, bool in_flight,
                            std::function<void(std::optional<port::QueuedMessages>)> answer) {
  using Found = std::optional<port::QueuedMessages>;
  const auto read = [client_id, in_flight](Worker& worker) {
    return list_queued(worker.context(), client_id, in_flight);
  };
  read_all<Found>(read, [answer = std::move(answer)](std::vector<Found>& parts) {
    for (Found& part : parts)
      if (part) return answer(std::move(part));
    answer(std::nullopt);
  });
}

void SessionQuery::sessions(const port::SessionChoice& choice, const port::ListPage& page,
                            std::function<void(port::SessionList)> answer) {
  const auto read = [choice, page](const WorkerContext& context) { return list_sessions(context, choice, page); };
  gather<port::SessionList>(page, read, std::move(answer));
}

void SessionQuery::subscriptions(const port::SubscriptionChoice& choice, const port::ListPage& page,
                                 std::function<void(port::SubscriptionList)> answer) {
  const auto read = [choice, page](const WorkerContext& context) { return list_subscriptions(context, choice, page); };
  gather<port::SubscriptionList>(page, read, std::move(answer));
}

template <class Change>
void SessionQuery::change_all(Change change, std::function<void(uint64_t)> answer) {
  auto sum = std::make_shared<std::atomic<uint64_t>>(0);
  // Not null: a claim tests the pointer to learn that it is a removal.
  const std::shared_ptr<void> done(sum.get(), [loop = event_loop_, sum, answer = std::move(answer)](void*) {
    loop->post([sum, answer] { answer(sum->load()); });
  });
  for (Worker* worker : workers_)
    worker->context().loop.post([worker, change, sum, done] { *sum += change(*worker, done); });
}

void SessionQuery::remove(const port::SessionChoice& choice, std::function<void(uint64_t removed)> answer) {
  // Each removal holds `done`, on whichever worker it ends.
  change_all(
      [choice](Worker& worker, const std::shared_ptr<void>& done) { return worker.claims().remove(choice, done); },
      std::move(answer));
}

void SessionQuery::disconnect(const std::string& client_id, std::function<void(uint64_t closed)> answer) {
  change_all(
      [client_id](Worker& worker, const std::shared_ptr<void>&) {
        const auto open =
            connections_of(worker, client_id);  // first all of them, because a session may end with its connection
        for (ClientConnection* c : open) c->visit.dismiss(Cause::kicked);
        return open.size();
      },
      std::move(answer));
}

void SessionQuery::change_subscriptions(const std::string& client_id, std::vector<port::SubscriptionChange> changes,
                                        std::function<void(std::optional<uint8_t> refusal)> answer) {
  const auto refusal = std::make_shared<std::atomic<uint8_t>>(0);
  change_all(
      [client_id, changes = std::move(changes), refusal](Worker& worker, const std::shared_ptr<void>& done) {
        const auto open = connections_of(worker, client_id);
        for (ClientConnection* c : open)
          for (const port::SubscriptionChange& change : changes)
            if (const auto reason = worker.subscriptions().apply(*c, change, [done] {}); is_error(reason))
              *refusal = static_cast<uint8_t>(reason);
        return open.size();
      },
      [refusal, answer = std::move(answer)](uint64_t clients) {
        answer(clients == 0 ? std::nullopt : std::optional(refusal->load()));
      });
}

void SessionQuery::redirect(const std::optional<std::string>& server_reference) {
  for (Worker* worker : workers_)
    worker->context().loop.post([worker, server_reference] { worker->context().redirect = server_reference; });
}

/// Divides the count by the clients of the workers, so that the remaining clients are spread as before.
void SessionQuery::evict(uint64_t count) {
  uint64_t rest = workers_.front()->context().sum(&session::Counters::clients);
  for (Worker* worker : workers_) {
    const uint64_t clients = std::min(worker->context().counters.clients.get(), rest);
    if (clients == 0) continue;
    const uint64_t share = (count * clients + event_loop_->random().next() % rest) / rest;
    count -= share;
    rest -= clients;
    worker->context().loop.post([worker, share] { evict_clients(*worker, share); });
  }
}

}  // namespace ph::broker
