// RetainedExchange: starts the comparisons of retained values at this node, answers the summaries of other nodes, and
// passes on the answers that travel back over links (service/events/docs/retained_state.md), also those about wills. It
// stores nothing: if an answer is lost with a connection, the next connection starts a new comparison. Event plane's
// loop.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/passed_nodes.h"
#include "port/peers.h"
#include "port/retained_state.h"
#include "service/events/message_age.h"
#include "service/events/route_offers.h"
#include "service/events/route_wills.h"

namespace ph::relay {

class RetainedExchange {
 public:
  struct Options {
    event::NodeMark self;
    port::RetainedState* state = nullptr;  // null: the node has no broker
    const port::Peers* cluster = nullptr;  // null: the node is in none
    bool relays = false;                   // a route takes events from links to a link
  };
  RetainedExchange(Options options, port::Loop& loop);

  const Options& options() const { return options_; }
  void add_route(std::unique_ptr<RouteOffers> route, std::unique_ptr<RouteWills> wills);
  /// Sends the body of a COMPARE frame to one connection of each sender whose mark `selects` accepts.
  std::function<void(const std::string& body, const std::function<bool(ByteView mark)>& selects)> send =
      [](const auto&, const auto&) {};

  /// Call when a link to a receiver has opened. That receiver may be new, also for the senders of this node.
  void connected() { ask_for_summaries({}); }
  /// Lets the routes of this node compare again, because they take other topics than before.
  void compare_routes();
  /// Does the same for their wills.
  void compare_wills();
  /// Call when an upstream serves this node's subscriptions. It gets the retained commands back that it has
  /// forgotten. Without its runs, it gets all, because it may replace the broker that had them.
  void return_commands(const std::string& upstream, const std::optional<link::RetainedRuns>& forgotten_by);
  /// Takes the body of a COMPARE frame. Returns false if it is malformed.
  bool take(ByteView body);
  /// Answers a summary that an {mqtt} target has reached, after it has published all earlier messages.
  void answer(const event::Block& summary, link::RetainedPath path);
  /// Sends an answer to the last node in its marks.
  void pass_back(const link::RetainedRequest& request) const;
  /// Call when such a target publishes a retained message of another site, or when one of this node has waited for
  /// its far acknowledgement.
  void published_value(Age age);

  void stop();
  bool writing() const;

 private:
  void ask_for_summaries(std::string passed);
  void act_on_news();
  void report_beaten();
  void compare_if_changed();
  bool entered_here(uint64_t origin) const;

  const Options options_;
  port::Loop& loop_;
  std::vector<std::unique_ptr<RouteOffers>> routes_;
  std::vector<std::unique_ptr<RouteWills>> wills_;  // of these
  std::optional<std::string> asking_;               // the marks of the request that waits for ask_timer_
  uint64_t repairs_ = 0;                            // RetainedState::repairs() and raises() at the last look
  uint64_t changes_ = 0;                            // RetainedState::changes() at the last look
  std::optional<Instant> connected_at_;             // of the last link between this node and its receivers
  const std::unique_ptr<port::Timer> late_timer_;
  const std::unique_ptr<port::Timer> ask_timer_;
  const std::unique_ptr<port::Timer> news_timer_;
  const std::unique_ptr<port::Timer> changes_timer_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::relay
