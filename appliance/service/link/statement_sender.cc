#include "service/link/statement_sender.h"

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/coding.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/event/reused_block.h"
#include "codec/link/statement.h"
#include "service/events/packed.h"

namespace ph::relay {
namespace {

constexpr Duration kOwnStatementCheckEvery = 1min;
constexpr size_t kOwnStatementsMax = 256;
constexpr size_t kPickedUpMax = 65'536;  // then each origin is found again by its next event

}  // namespace

StatementSender::StatementSender(Statements& statements, Options options, size_t window_bytes)
    : statements_(statements),
      options_(std::move(options)),
      unsent_max_(2 * window_bytes + Statements::kBytesMax),
      timer_(statements.parts().loop.make_timer()) {
  statements_.watchers[this] = [this] {
    for (Channel& channel : std::views::values(channels_)) catch_up(channel);
  };
}

StatementSender::~StatementSender() {
  statements_.watchers.erase(this);
}

void StatementSender::connected(size_t slot, const link::Hello& receiver, port::Connection& connection,
                                std::function<void(const NodeId& origin)> passed_on) {
  if (!connection.peer().encrypted || !(receiver.features & link::features::statements)) return;
  Channel& channel = channels_[slot] = Channel{.connection = &connection,
                                               .receiver = receiver.name,
                                               .wants_own = (receiver.features & link::features::relay) != 0,
                                               .clock = receiver.wall_time,
                                               .clock_at = statements_.parts().loop.now()};
  for (ByteView rest = receiver.statements; rest.size() >= sizeof(uint64_t); rest.remove_prefix(sizeof(uint64_t)))
    channel.known.push_back(load_fixed<uint64_t>(rest.data()));
  std::ranges::sort(channel.known);
  send_own(channel);
  catch_up(channel);
  channel.passed_on = std::move(passed_on);
  if (!timer_->pending()) timer_->start(kOwnStatementCheckEvery, [this] { tick(); });
}

void StatementSender::tick() {
  for (Channel& channel : std::views::values(channels_)) {
    send_own(channel);
    catch_up(channel);
  }
  if (!channels_.empty()) timer_->start(kOwnStatementCheckEvery, [this] { tick(); });
}

/// A gateway without a clock battery starts with the date of its last shutdown, and its statement could have expired
/// before it is made. So it takes the later date of the relay, unless its own clock is confirmed. A relay that lies
/// gets a statement that lasts longer, but not beyond the end or the revocation of the certificate.
const StatementSender::Own& StatementSender::own_for(const Channel& channel) {
  const Statements::Parts& node = statements_.parts();
  port::Signatures::Own credentials = node.signatures->own();
  const auto seconds_of = [](WallTime time) { return to_unix_ms(time) / 1000; };
  int64_t now = seconds_of(node.loop.wall_now());
  const int64_t theirs = seconds_of(channel.clock) + (node.loop.now() - channel.clock_at) / 1s;
  if (theirs > now + Statements::kNewerBy.count() &&
      (now < seconds_of(credentials.valid_from) || !options_.clock_trusted()))
    now = theirs;
  const auto made = static_cast<uint64_t>(std::clamp<int64_t>(now, 0, link::Statement::kMadeMax));
  if (own_.size() >= kOwnStatementsMax && !own_.contains(channel.receiver)) own_.clear();
  Own& own = own_[channel.receiver];
  if (own.certificates == credentials.certificates && made < own.made + static_cast<uint64_t>(kRenewAfter.count()))
    return own;
  own = {.certificates = credentials.certificates, .made = made, .body = {}};
  link::Statement statement{node.self, channel.receiver, made, std::move(credentials.certificates), {}};
  const Result<std::string> signature = node.signatures->sign(link::signed_text(statement));
  statement.signature = signature.value_or("");
  std::string body = link::encode_statement(statement);
  if (signature && link::decode_statement(body))
    own.body = std::move(body);
  else
    log_warn("statement_not_made", {{"receiver", channel.receiver},
                                    {"reason", signature ? "the chain of this node's certificate is too long"
                                                         : signature.error().to_string()}});
  return own;
}

void StatementSender::send_own(Channel& channel) {
  if (!channel.wants_own) return;
  const std::string& body = own_for(channel).body;
  const uint64_t hash = fnv1a(body);
  if (body.empty() || std::exchange(channel.own, hash) == hash || std::ranges::binary_search(channel.known, hash))
    return;
  channel.connection->send_copy(link::statement_frame(body));
}

void StatementSender::pass_on(const Channel& channel, const Statements::Held& held) {
  if (held.standing == Statements::Standing::untrusted || held.carrier == channel.receiver ||
      held.signer.name == channel.receiver || std::ranges::binary_search(channel.known, held.hash))
    return;
  channel.connection->send_copy(link::statement_frame(held.body));
  if (channel.passed_on) channel.passed_on(held.origin);
}

/// A peer that sends statements faster than this link carries them must not fill the memory. Those that it has
/// replaced by the next call are never sent.
void StatementSender::catch_up(Channel& channel) {
  while (channel.connection->unsent_bytes() < unsent_max_) {
    const Statements::Held* const held = statements_.after(channel.serial);
    if (!held) return;
    channel.serial = held->serial;
    if (options_.relays || picked_up_.contains(held->origin) ||
        (!picked_up_.empty() && statements_.is_carrier(held->signer.name)))
      pass_on(channel, *held);
  }
}

void StatementSender::offered(const port::Batch& batch) {
  if (options_.relays || !statements_.after(0)) return;
  event::Block block;
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t, uint64_t, const Slice& encoded) {
    if (!event::decode_header_into(encoded.view(), block)) return;
    if (picked_up_.contains(block.id.origin) || statements_.name_of(block.id.origin).empty()) return;
    if (picked_up_.size() == kPickedUpMax) picked_up_.clear();
    picked_up_.insert(block.id.origin);
    for (const Statements::Held* held : statements_.chain_of(block.id.origin))
      for (const Channel& channel : std::views::values(channels_)) pass_on(channel, *held);
  });
}

}  // namespace ph::relay
