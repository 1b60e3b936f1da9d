#include "service/lsd/lsd_upstream.h"

#include <algorithm>

#include "base/backoff.h"
#include "base/log.h"
#include "base/printable.h"
#include "base/server_text.h"
#include "base/stored_records.h"
#include "store/chunk/message_line.h"

namespace ph::relay {
namespace {

constexpr std::string_view kMarkPrefix = stored::prefix("lsd_mark");
constexpr char kMarkVersion = stored::version("lsd_mark");
constexpr Duration kWatchInterval = 1s;

}  // namespace

/// One connection to an address, with at most one request in flight.
class LsdUpstream::Link final : private port::ConnectionHandler {
 public:
  Link(LsdUpstream& up, size_t address) : up_(up), address_(address) {
    ++up.servers[address].attempts;
    connection_ =
        up.network_.connect(up.options_.addresses[address].endpoint,
                            {.connect_timeout = up.options_.connect_timeout, .proxy = up.options_.proxy}, *this);
  }

  void send(LsdRequest request, Done done) {
    state = State::busy;
    request_ = std::move(request);
    done_ = std::move(done);
    progress_at_ = up_.loop.now();
    acked_ = connection_->bytes_acked();
    connection_->send(request_.take_frame());
  }

  /// Fails the request if there was no response and no progress for request_timeout.
  void check_time(Instant now) {
    if (state != State::busy || now - progress_at_ < kWatchInterval) return;
    if (const uint64_t acked = connection_->bytes_acked(); std::exchange(acked_, acked) < acked) progress_at_ = now;
    if (now - progress_at_ > up_.options_.request_timeout) fail("no answer within the request timeout");
  }

  State state = State::opening;

 private:
  void on_open(port::Connection&) override {
    state = State::free;
    up_.wake();
  }

  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    size_t taken = 0;
    if (state == State::busy) {
      const auto frame = lsd::decode_frame(bytes);
      progress_at_ = up_.loop.now();
      if (frame && frame->consumed == 0) return {0, frame->wanted};
      frame ? on_answer(*frame) : fail(frame.error().to_string());
      taken = frame ? frame->consumed : 0;
    }
    if (taken < bytes.size()) fail("bytes that nobody asked for");
    return {bytes.size(), 0};
  }

  void on_answer(const lsd::Frame& frame) {
    auto answer = lsd::decode_response(frame.id, frame.body, request_.events());
    if (!answer) return fail(answer.error().to_string());
    const auto* error = std::get_if<lsd::Generic>(&*answer);
    if (!error && !request_.answered_by(std::move(std::get<std::vector<lsd::Token>>(*answer))))
      return fail("an answer to something else than was asked");
    state = State::free;
    connection_->delivered();
    unsigned& refusals = up_.addresses_[address_].refusals;
    refusals = error ? refusals + 1 : 0;
    ++(error ? up_.stats_.refused : up_.stats_.requests);
    if (!error) return done_({});
    Server& server = up_.servers[address_];
    ++server.failures;
    server.last_error = up_.note_answer(address_, "error " + std::to_string(error->code) + std::string(kServerSays) +
                                                      printable(error->text.substr(0, 200)));
    log_warn("lsd_request_refused",
             {{"upstream", up_.name}, {"address", server.address}, {"error", server.last_error}});
    // The pause leaves the requests to other servers. Without any, it would only delay the categories that work.
    if (refusals >= kRefusalsInRow && up_.servers.size() > 1)
      server.not_before =
          up_.loop.now() + Backoff{.max = kRefusedMax}.delay(refusals - kRefusalsInRow + 1, up_.loop.random());
    done_({.outcome = post::Outcome::denied, .reason = server.last_error, .uncertain = UINT64_MAX});
  }

  void on_close(port::Connection&, const Error& why) override { fail(port::connection_cause(why)); }

  /// tend() destroys the connection, because this may run inside its callback.
  void fail(const std::string& reason) {
    const State before = std::exchange(state, State::closed);
    if (before != State::closed) up_.server_failed(address_, reason);
    if (before != State::busy) return;
    ++up_.stats_.failed;
    done_({.outcome = post::Outcome::unanswered, .reason = reason, .uncertain = UINT64_MAX});
  }

  LsdUpstream& up_;
  const size_t address_;
  std::unique_ptr<port::Connection> connection_;
  LsdRequest request_;
  Done done_;
  Instant progress_at_{};
  uint64_t acked_ = 0;
};

size_t LsdUpstream::Address::count(State state) const {
  return std::ranges::count(links, state, &Link::state);
}

LsdUpstream::LsdUpstream(LsdUpstreamOptions options, port::Loop& on, port::Network& network)
    : DeliveryProtocol({.name = "lsd",
                        .failure_log = "lsd_receiver_failed",
                        .order = post::Order::stream,
                        .combined_bytes = options.envelope ? kRequestBytes / 16 : kRequestBytes},
                       options.name, on),
      options_(std::move(options)),
      network_(network),
      addresses_(options_.addresses.size()) {
  for (const UpstreamAddress& address : options_.addresses) servers.push_back({address.endpoint.to_string()});
}

LsdUpstream::~LsdUpstream() = default;

std::map<StreamId, uint64_t> LsdUpstream::load(port::KeyedStore& store, const std::vector<port::OpenStream>& open,
                                               port::WriteBatch& obsolete) {
  const std::string key = std::string(kMarkPrefix) + name;
  const auto mark = store.get(key);
  if (!mark || !*mark || **mark == std::string{kMarkVersion, 0}) return {};
  obsolete.remove(key);
  std::map<StreamId, uint64_t> out;  // the first window of each stream; a position has at least one byte
  for (const port::OpenStream& stream : open)
    if (!stream.receivers.empty())
      out[stream.stream] = std::min(stream.assigned, stream.settled + options_.window_bytes);
  return out;
}

/// Every address keeps one connection, so that its state is known; more are opened while all are in use.
Instant LsdUpstream::tend(bool) {
  const Instant now = loop.now();
  for (size_t index = 0; index < addresses_.size(); ++index) {
    Address& address = addresses_[index];
    for (const auto& link : address.links) link->check_time(now);
    std::erase_if(address.links, [](const auto& link) { return link->state == State::closed; });
    const bool grows = address.count(State::busy) == address.links.size() &&
                       address.links.size() < options_.connections && servers[index].failures_in_row == 0 &&
                       address.refusals == 0;
    if (servers[index].not_before <= now && (address.links.empty() || grows))
      address.links.push_back(std::make_unique<Link>(*this, index));
  }
  return now + kWatchInterval;
}

bool LsdUpstream::reachable() const {
  return std::ranges::any_of(addresses_, [](const Address& address) { return address.open() > 0; });
}

/// Returns the address with the least in flight for its weight.
std::optional<size_t> LsdUpstream::free_server(size_t) {
  std::optional<size_t> best;
  double least = 0;
  for (size_t n = 0; n < addresses_.size(); ++n) {
    const size_t index = (next_address_ + n) % addresses_.size();
    const Address& address = addresses_[index];
    const size_t busy = address.count(State::busy);
    if (servers[index].not_before > loop.now() || address.count(State::free) == 0 ||
        (busy > 0 && address.refusals >= kRefusalsInRow))
      continue;
    const double share = static_cast<double>(busy + 1) / std::max<uint32_t>(1, options_.addresses[index].weight);
    if (best && share >= least) continue;
    best = index;
    least = share;
  }
  return best;
}

Slice LsdUpstream::text_of(const event::Block& message) const {
  std::vector<Slice> parts;  // the payload and a newline, or one part that ends with it
  chunk::append_raw_line(message, parts);
  return parts.size() == 1 ? parts[0].sub(0, parts[0].size() - 1) : parts[0];
}

void LsdUpstream::send(const post::Request& events, size_t server, Done done) {
  LsdRequest request;
  if (!request.add(events, {options_.gzip, options_.envelope}))
    return done({events.events == 1 ? post::Outcome::invalid : post::Outcome::too_large,
                 "longer than a frame of LSD's protocol"});
  next_address_ = server + 1;
  (*std::ranges::find(addresses_[server].links, State::free, &Link::state))->send(std::move(request), std::move(done));
}

void LsdUpstream::stop() {
  for (Address& address : addresses_) address.links.clear();
}

void LsdUpstream::add_status(UpstreamStatus& to) const {
  using enum link::ReceiverState;
  for (size_t index = 0; index < addresses_.size(); ++index)
    to.receivers[index].state = addresses_[index].open() > 0                  ? ready
                                : addresses_[index].count(State::opening) > 0 ? connecting
                                                                              : idle;
}

}  // namespace ph::relay
