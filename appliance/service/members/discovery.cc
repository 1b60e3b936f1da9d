#include "service/members/discovery.h"

#include <algorithm>

#include "base/printable.h"
#include "codec/peer/frames.h"

namespace ph::members {
namespace {

constexpr Duration kInquiryTimeout = 10s;
constexpr Duration kLookUpInterval = 5s;

Contact contact_of(const std::string& name, const Address& address) {
  return {name, {address.host, address.port}};
}

}  // namespace

/// One connection with one frame in each direction.
class Discovery::Inquiry final : port::ConnectionHandler {
 public:
  Inquiry(Discovery& owner, Contact contact, Request request)
      : owner_(owner), contact_(std::move(contact)), request_(std::move(request)) {
    Context& context = owner.context_;
    socket_ = context.network.connect(
        contact_.at, {.tls = context.options.tls, .server_name = contact_.certificate, .connect_timeout = 3s}, *this);
    timer_->start(kInquiryTimeout, [this] { give_up(Verdict::busy, "no answer"); });
  }
  bool finished() const { return finished_; }

 private:
  void on_open(port::Connection& socket) override {
    const port::Peer& other = socket.peer();
    if (other.certificate_name == request_.member.name) return give_up(Verdict::refused, "this node itself");
    if (other.certificate_role != port::CertificateRole::node ||
        (!contact_.from_dns && other.certificate_name != contact_.certificate) ||
        owner_.context_.roster().was_removed(other.certificate_name))
      return give_up(Verdict::refused, "the certificate '" + other.certificate_name + "' is not that of a member");
    socket.send_copy(peer::encode_frame(peer::Inquiry{peer::pack(request_)}));
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    const auto frame = peer::decode_frame(bytes);
    if (frame && frame->size > bytes.size()) return {0, frame->size};
    const auto* const inquiry =
        frame ? std::get_if<peer::Inquiry>(std::get_if<peer::ControlFrame>(&frame->content)) : nullptr;
    auto answer = peer::unpack<Answer>(inquiry ? ByteView(inquiry->bytes) : ByteView());
    if (answer && answer->verdict <= Verdict::member && answer->roster.valid())
      finish(std::move(*answer));
    else
      give_up(Verdict::refused, "invalid answer; the port must be that of cluster.bind");
    return {bytes.size()};
  }
  void on_close(port::Connection&, const Error& why) override {
    closed_ = true;
    give_up(Verdict::busy, port::connection_cause(why));
  }

  void give_up(Verdict verdict, const std::string& why) { finish({verdict, contact_.at.to_string() + ": " + why}); }
  void finish(Answer answer) {
    if (finished_) return;
    finished_ = true;
    if (!closed_) socket_->close({});
    answer.reason = printable(ByteView(answer.reason).substr(0, peer::kFrameTextMax));
    State& state = owner_.states_.at(contact_);
    state.verdict = answer.verdict;
    state.reason = answer.reason;
    owner_.on_answer_(contact_, request_, answer);
  }

  Discovery& owner_;
  const Contact contact_;
  const Request request_;
  const std::unique_ptr<port::Timer> timer_ = owner_.context_.loop.make_timer();
  std::unique_ptr<port::Connection> socket_;
  bool closed_ = false;
  bool finished_ = false;
};

Discovery::Discovery(Context& context, OnAnswer on_answer) : context_(context), on_answer_(std::move(on_answer)) {}
Discovery::~Discovery() = default;

void Discovery::ask(const Contact& contact, Request request) {
  std::unique_ptr<Inquiry>& inquiry = states_[contact].inquiry;
  request.dialed_host = contact.at.host;
  if (!inquiry || inquiry->finished()) inquiry = std::make_unique<Inquiry>(*this, contact, std::move(request));
}

void Discovery::ask_next(const Request& request) {
  look_up();
  const std::vector<Contact> all = contacts();
  std::erase_if(states_, [&](const auto& state) { return std::ranges::find(all, state.first) == all.end(); });
  if (!all.empty()) ask(all[next_++ % all.size()], request);
}

void Discovery::reset() {
  states_.clear();
}

std::vector<Contact> Discovery::contacts() const {
  std::vector<Contact> out;
  const auto add = [&](const Contact& contact) {
    if (contact.certificate != context_.options.node_name && !context_.roster().was_removed(contact.certificate) &&
        std::ranges::find(out, contact.at, &Contact::at) == out.end())
      out.push_back(contact);
  };
  for (const Member& m : context_.roster().members)
    if (m.role == Role::core && m.state >= MemberState::learner) add(contact_of(m.name, m.address));
  for (const Member& seed : context_.seeds) add(contact_of(seed.name, seed.address));
  std::ranges::for_each(from_dns_, add);
  return out;
}

void Discovery::look_up() {
  const settings::Cluster& cluster = context_.options.cluster;
  const auto dns = settings::parse_cluster_dns(cluster.dns);
  if (!dns || context_.loop.now() < look_up_at_) return;
  look_up_at_ = Instant::max();
  context_.host.look_up({dns->name, dns->port}, cluster.dns_server,
                        [this, certificate = dns->certificate](const Result<std::vector<port::Endpoint>>& found) {
                          look_up_at_ = context_.loop.now() + kLookUpInterval;
                          dns_error_ = found ? "" : found.error().detail;
                          if (!found) return;
                          from_dns_.clear();
                          for (const port::Endpoint& at : *found) from_dns_.push_back({certificate, at, true});
                          std::ranges::sort(from_dns_);
                        });
}

bool Discovery::may_found() const {
  const std::vector<Member>& seeds = context_.seeds;
  if (seeds.size() < 2 || seeds.front().name != context_.options.node_name) return false;
  return std::all_of(seeds.begin() + 1, seeds.end(), [this](const Member& seed) {
    const auto state = states_.find(contact_of(seed.name, seed.address));
    return state != states_.end() && state->second.verdict == Verdict::alone;
  });
}

std::string Discovery::obstacles() const {
  std::string out = dns_error_;
  for (const auto& [contact, state] : states_)
    if (!out.contains(state.reason)) out.append(out.empty() ? "" : "; ").append(state.reason);
  return out;
}

}  // namespace ph::members
