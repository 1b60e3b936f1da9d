#include "io/peer_budget.h"

#include <utility>

#include "core/security/peer_network.h"

namespace ph::io {

PeerBudget::Account& PeerBudget::account(std::string name, bool known) {
  name.push_back(known ? 'n' : 'a');  // a user may be called like an address
  Account& found = accounts_[name];
  if (found.name.empty()) {
    found.name = std::move(name);
    found.known = known;
  }
  return found;
}

bool PeerBudget::Place::enter(PeerBudget& budget, Socket& socket, ByteView address, size_t connections_max) {
  budget_ = &budget;
  Account& peer = budget.account(security::peer_name(address), false);
  const bool fits = peer.opening < opening_max(connections_max);
  account_ = &peer;
  ++peer.connections;
  ++budget.connections_;
  ++peer.opening;
  opening_ = silent_ = true;
  silent_at_ = peer.silent.insert(peer.silent.end(), &socket);
  if (!fits) leave();
  return fits;
}

Socket* PeerBudget::Place::surplus(size_t connections_max) const {
  if (!account_ || account_->silent.size() <= silent_max(connections_max)) return nullptr;
  return account_->silent.front();
}

void PeerBudget::Place::end_silence() {
  silent_ = false;
  account_->silent.erase(silent_at_);
}

bool PeerBudget::Place::authenticated(ByteView name, bool full) {
  if (!std::exchange(opening_, false)) return true;
  heard();
  --account_->opening;
  if (!name.empty()) move_to(budget_->account(std::string(name), true));
  return !full || account_->connections * 2 <= budget_->connections_;
}

void PeerBudget::Place::move_to(Account& account) {
  if (&account == account_) return;
  PeerBudget& budget = *budget_;
  const size_t input = input_;
  leave();
  budget_ = &budget;
  account_ = &account;
  ++account.connections;
  ++budget.connections_;
  account.input += input_ = input;
}

bool PeerBudget::Place::hold_input(size_t bytes) {
  if (!account_ || bytes == input_) return true;
  account_->input += bytes;
  account_->input -= std::exchange(input_, bytes);
  const uint64_t most = account_->known ? kInputMaxKnown : kInputMax;
  return account_->input <= most || account_->input == bytes;
}

void PeerBudget::Place::charge_handshake(Duration cost, Instant now) {
  if (!account_ || cost <= kHandshakeCostMax) return;
  std::erase_if(budget_->suspended_, [now](const auto& entry) { return entry.second <= now; });
  // Several threads may have computed handshakes of the peer at the same time.
  budget_->suspended_.try_emplace(account_->name, now).first->second += kSuspensionPerCost * cost;
}

bool PeerBudget::Place::suspended(Instant now) const {
  if (!account_) return false;
  const auto found = budget_->suspended_.find(account_->name);
  return found != budget_->suspended_.end() && now < found->second;
}

void PeerBudget::Place::leave() {
  if (!account_) return;
  heard();
  Account& peer = *std::exchange(account_, nullptr);
  if (std::exchange(opening_, false)) --peer.opening;
  peer.input -= std::exchange(input_, 0);
  --budget_->connections_;
  if (--peer.connections == 0) budget_->accounts_.erase(std::string(peer.name));
}

}  // namespace ph::io
