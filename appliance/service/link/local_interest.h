// Wishes: the topic filters that this node sends to a peer after INTEREST_ASK: the filters of its clients, including
// offline sessions, and those of nodes behind the routes of such messages. Event plane's loop only.
//
// The filters depend on the route of each requested category: for an {mqtt} target, the filters of subscribers,
// converted back through the topic template; for an upstream, the filters of its remote nodes (Demand); for files,
// everything. Messages that are published here can also match routes with topics: these add their topics, or with
// `forward = "subscribed"` the filters of their upstream.
//
// Each filter has the list of nodes on its path, and is not sent to one of them; otherwise two nodes would keep each
// other's filters alive forever. A filter that "x/#" covers is left out. With more than kInterestMax filters everything
// matches, which is counted. A new filter is sent at once, a removed one kLinger later, so that a session that moves or
// a client that reconnects misses no message.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "port/loop.h"
#include "service/link/remote_interest.h"

namespace ph::relay {

/// Returns a filter for the original topics of messages whose topic, after the template, matches `filter`. It matches
/// at least these topics. Empty: all topics; nullopt: none.
std::optional<std::string> before_template(std::string_view topic_template, std::string_view filter);

struct LocalInterestOptions {
  struct Route {
    bool files = false;
    std::vector<std::string> templates;  // of its {mqtt} targets
    std::vector<size_t> upstreams;       // indexes in Demand
  };
  struct Taker {  // a route with topics, for each of its targets
    std::vector<std::string> topics;
    std::string category;
    bool subscribed = false;
    std::optional<size_t> upstream;  // nullopt: files or {mqtt}
  };
  std::string node;  // text of its event::NodeMark, as for all nodes here
  std::vector<Route> routes;
  std::function<size_t(std::string_view category)> route_of;
  std::vector<Taker> takers;
};

class LocalInterest {
 public:
  static constexpr Duration kLinger = std::chrono::seconds(10);
  // categories for which an upstream is asked; all messages of others match
  static constexpr size_t kAsksMax = 10'000;
  static constexpr size_t kAnswersMax = 256;  // cached results for peers with the same request
  using Filters = std::shared_ptr<const InterestEntries>;
  /// Requests the upstream's filters for these categories.
  using Ask = std::function<void(size_t upstream, const std::set<std::string>& categories)>;

  LocalInterest(LocalInterestOptions options, RemoteInterest& remote_interest, port::Loop& loop);
  ~LocalInterest();

  /// Sets the filters of all sessions. `all_of_them` is false if there are more.
  void set_filters(const std::vector<std::string>& filters, bool all_of_them);
  /// Returns the filters for the peer `node` that sends these categories. Peers with the same request share the
  /// result. Null: not known yet; on_change() follows.
  Filters filters_for(const std::string& node, const std::set<std::string>& categories);
  /// Sets the callback for changes of told().
  void on_change(std::function<void()> changed) { changed_ = std::move(changed); }
  void on_ask(Ask ask) { ask_ = std::move(ask); }
  /// Sets the callback for the first request of a peer: set_filters() is needed from then on.
  void on_first_use(std::function<void()> used) { used_ = std::move(used); }
  bool in_use() const { return in_use_; }
  void remote_changed() { discard_answers(); }
  /// Returns how often a list exceeded the limit.
  uint64_t overflows() const { return overflows_; }

 private:
  void discard_answers();
  void linger();
  InterestEntries collect(const std::string& node, const std::set<std::string>& categories);
  void add_published(const std::string& topic_template, const std::string& node, InterestEntries& to) const;
  void add_remote(size_t upstream, const std::string& category, const std::string& node,
                  const std::string* topic_template, InterestEntries& to) const;

  LocalInterestOptions options_;
  RemoteInterest& remote_interest_;
  port::Loop& loop_;
  std::map<std::string, std::optional<Instant>> filters_;  // with the time of removal
  bool too_many_ = false;
  bool known_ = false;  // set_filters() was called
  std::map<std::pair<std::string, std::set<std::string>>, Filters> answers_;
  std::map<size_t, std::set<std::string>> asked_;  // requested from upstreams, for peers of this node
  std::unique_ptr<port::Timer> linger_timer_;
  std::function<void()> changed_ = [] {};
  std::function<void()> used_ = [] {};
  bool in_use_ = false;
  Ask ask_ = [](size_t, const std::set<std::string>&) {};
  uint64_t overflows_ = 0;
};

}  // namespace ph::relay
