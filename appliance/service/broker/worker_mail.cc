#include "service/broker/worker_mail.h"

#include <algorithm>

namespace ph::broker {

void WorkerMail::connect(std::vector<WorkerMail*> workers, WorkerMail* hub) {
  workers_ = static_cast<uint32_t>(workers.size());
  all_ = std::move(workers);
  if (hub) all_.push_back(hub);
  outboxes_.resize(all_.size());
  last_sizes_.resize(all_.size());
}

Batch& WorkerMail::outbox(uint32_t worker) {
  auto& batch = outboxes_[worker];
  if (!batch) {
    batch = std::make_unique<Batch>();
    batch->from = index_;
    batch->messages.reserve(last_sizes_[worker]);
  }
  schedule_push();
  return *batch;
}

void WorkerMail::send(uint32_t worker, WorkerMessage message, size_t bytes) {
  Batch& batch = outbox(worker);
  if (!std::get_if<ClusterPublish>(std::get_if<ToHub>(&message))) only_routed_ = false;
  batch.messages.push_back(std::move(message));
  batch.weight += sizeof(WorkerMessage) + bytes;
}

void WorkerMail::send_or_handle(uint32_t worker, WorkerMessage message) {
  if (worker == index_) return owner_.on_message(index_, message);
  send(worker, std::move(message));
}

RoutedMessage& WorkerMail::send_routed(uint32_t worker, session::Outgoing& message, bool shared) {
  const session::MessageView& view = message.view();
  Batch& batch = outbox(worker);
  auto& out = std::get<RoutedMessage>(batch.messages.emplace_back());
  if (shared || message.shared() || view.payload.size() > session::Outgoing::kInlinePayload) {
    out.message = message.share();
  } else {
    out.view = view;
    out.view.quota = nullptr;  // only retained messages need it, and these are shared
    out.offset = batch.bytes.size();
    batch.bytes.append(view.topic).append(view.properties).append(view.payload);
  }
  batch.weight += sizeof(WorkerMessage) + view.topic.size() + view.properties.size() + view.payload.size();
  return out;
}

bool WorkerMail::full(uint32_t worker) const {
  const auto& batch = outboxes_[worker];
  return all_[worker]->mailbox_.weight() + (batch ? batch->weight : 0) > bytes_max_;
}

uint64_t WorkerMail::busy_workers() const {
  uint64_t out = 0;
  for (uint32_t w = 0; w < workers_; ++w)
    if (outboxes_[w] || all_[w]->mailbox_.weight() != 0) out |= uint64_t{1} << w;
  return out;
}

// --- turns

void WorkerMail::schedule_push() {
  if (std::exchange(push_scheduled_, true)) return;
  loop_.post([this] { end_turn(); });
}

void WorkerMail::end_turn() {
  push_scheduled_ = false;
  if (!waiting_.empty()) {
    const uint64_t round = ++last_round_;
    const uint32_t members = known_ == announced_ ? workers_ : mailboxes();
    rounds_[round] = {members - 1, announced_, std::exchange(waiting_, {})};
    for (uint32_t w = 0; w < members; ++w)
      if (w != index_) send(w, SyncRequest{round});
  }
  if (only_routed_ && owner_.lingers()) return deliver_outboxes();
  push();
}

void WorkerMail::push() {
  owner_.before_push();
  deliver_outboxes();
}

/// Delivers to the hub last, so its reaction to a message never overtakes the messages to workers of the same turn.
void WorkerMail::deliver_outboxes() {
  only_routed_ = true;
  for (uint32_t w = 0; w < outboxes_.size(); ++w)
    if (outboxes_[w]) {
      last_sizes_[w] = std::min(outboxes_[w]->messages.size(), kReservedMax);
      all_[w]->deliver(std::move(outboxes_[w]));
    }
}

void WorkerMail::deliver(std::unique_ptr<Batch> batch) {
  if (mailbox_.push(std::move(batch))) loop_.post([this] { read(); });
}

void WorkerMail::read() {
  for (const auto& batch : mailbox_.take()) {
    for (WorkerMessage& message : batch->messages) {
      if (auto* routed = std::get_if<RoutedMessage>(&message)) batch->bind(*routed);
      if (const auto* request = std::get_if<SyncRequest>(&message))
        on(batch->from, *request);
      else if (const auto* reply = std::get_if<SyncReply>(&message))
        on(*reply);
      else
        owner_.on_message(batch->from, message);
    }
    mailbox_.handled(batch->weight);
  }
}

void WorkerMail::exchange_now() {
  for (uint32_t w = 0; w < outboxes_.size(); ++w)
    if (outboxes_[w]) all_[w]->mailbox_.push(std::move(outboxes_[w]));
  for (WorkerMail* w : all_) w->read();
}

// --- barriers

void WorkerMail::when_handled(port::Task then) {
  if (workers_ == 1) return then();
  waiting_.push_back(std::move(then));
  schedule_push();
}

void WorkerMail::when_routes_known(port::Task then) {
  if (known_ == announced_) return then();
  // Joins the round that has the last announcement; in a later one, further calls could overtake this one.
  for (auto& [number, round] : rounds_)
    if (round.announced == announced_) return round.then.push_back(std::move(then));
  waiting_.push_back(std::move(then));
  schedule_push();
}

/// Pushes earlier messages first: the other worker's clients may rely on them as soon as it has the reply.
void WorkerMail::on(uint32_t from, const SyncRequest& m) {
  if (index_ < workers_) push();  // for the hub, the order of its own messages is enough
  send(from, SyncReply{m.round});
}

/// Ends the rounds in their order, although one without the hub can have its replies first.
void WorkerMail::on(const SyncReply& m) {
  --rounds_.at(m.round).missing;
  while (!rounds_.empty() && rounds_.begin()->second.missing == 0) {
    Round done = std::move(rounds_.extract(rounds_.begin()).mapped());
    known_ = done.announced;
    for (auto& then : done.then) then();
  }
}

}  // namespace ph::broker
