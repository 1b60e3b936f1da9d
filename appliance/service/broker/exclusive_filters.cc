#include "service/broker/exclusive_filters.h"

#include <utility>

namespace ph::broker {
namespace {

std::string claiming_user(const WorkerContext& context, const Client& client) {
  return context.options.quota_name(client.session->owner(), client.session->client_id());
}

}  // namespace

// --- the worker of the session

void ExclusiveFilters::request(const std::string& filter, const Client& client,
                               std::move_only_function<void(bool granted)> done) {
  requests_.emplace(++last_request_, std::move(done));
  context_.mail.send_or_handle(
      context_.mail.home_of(filter),
      ExclusiveRequest{filter, client.session->key(), claiming_user(context_, client), client.uid, last_request_});
}

void ExclusiveFilters::hold(const std::string& filter, const Client& client) {
  context_.mail.send_or_handle(
      context_.mail.home_of(filter),
      ExclusiveHeld{filter, client.session->key(), claiming_user(context_, client), client.uid});
}

void ExclusiveFilters::release(const std::string& filter, uint64_t uid, bool moves) {
  context_.mail.send_or_handle(context_.mail.home_of(filter), ExclusiveReleased{filter, uid, moves});
}

void ExclusiveFilters::release_all(Client& client, bool moves) {
  for (auto& [filter, subscription] : client.session->subscriptions())
    if (std::exchange(subscription.exclusive, false))
      release(std::string(exclusive_filter(filter).value_or(filter)), client.uid, moves);
}

// --- the home worker of the filter

void ExclusiveFilters::on(uint32_t from, const ExclusiveRequest& m) {
  const Holder& holder = holders_.try_emplace(m.filter, Holder{m.uid, m.key, !claims_}).first->second;
  if (holder.uid != m.uid || holder.granted)
    return context_.mail.send_or_handle(from, ExclusiveReply{m.request, holder.uid == m.uid});
  claims_->request(m.filter, m.key, m.user, [this, from, m](bool granted) {
    context_.loop.post([this, from, m, granted] { on_decided(from, m, granted); });
  });
}

void ExclusiveFilters::on_decided(uint32_t from, const ExclusiveRequest& m, bool granted) {
  const auto it = holders_.find(m.filter);
  const bool has = it != holders_.end() && it->second.uid == m.uid && (granted || it->second.granted);
  if (has)
    it->second.granted = true;
  else
    on(from, ExclusiveReleased{m.filter, m.uid});
  context_.mail.send_or_handle(from, ExclusiveReply{m.request, has});
}

void ExclusiveFilters::on(uint32_t, const ExclusiveHeld& m) {
  const ExclusiveRevoked revoked{m.filter, m.key};
  Holder& holder = holders_[m.filter];
  if (holder.granted && holder.key != m.key) {
    if (claims_) revoke(revoked);
    return;
  }
  holder = {m.uid, m.key, true};
  if (claims_)
    claims_->hold(m.filter, m.key, m.user,
                  [this, revoked] { context_.loop.post([this, revoked] { revoke(revoked); }); });
}

void ExclusiveFilters::on(uint32_t, const ExclusiveReleased& m) {
  const auto it = holders_.find(m.filter);
  if (it == holders_.end() || it->second.uid != m.uid) return;
  holders_.erase(it);
  if (claims_) claims_->release(m.filter, m.moves);
}

void ExclusiveFilters::revoke(const ExclusiveRevoked& m) {
  context_.mail.send_to_others(m);
  context_.mail.send(context_.index, m);
}

}  // namespace ph::broker
