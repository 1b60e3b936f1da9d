// Overview: one document with all nodes, links and top clients of the cluster. Nodes are asked only while a page is
// open, and all pages share their answers. Loop only; destroy it after the loop has stopped.
//
// A round asks each node that has no unanswered call. It ends when these have answered, or after kPatience. For all
// other nodes the document has the last summary with its age, so a slow node delays nothing.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "port/loop.h"
#include "port/peers.h"
#include "service/dashboard/summary.h"

namespace ph::dashboard {

class Overview {
 public:
  static constexpr Duration kPatience = 250ms;
  static constexpr Duration kReuse = 500ms;  // of a document
  static constexpr Duration kSlowAfter = 2s;
  static constexpr Duration kCallTimeout = 10s;

  struct Parts {
    std::string node;
    std::string cluster;  // empty: none
    /// Calls its argument, now or later, with the encoded summary of this node.
    std::function<void(std::function<void(std::string)>)> summarize;
    std::function<bool()> has_quorum;
    port::Peers* peers = nullptr;  // null without a cluster
    std::function<bool(const std::string& gateway)> rate_is_current = nullptr;
    std::function<std::string_view(const std::string& gateway)> verdict_of = nullptr;
  };
  using Done = std::function<void(const std::string& document)>;

  Overview(Parts parts, port::Loop& loop);
  /// Calls `done` now or within kPatience.
  void get(Done done);
  static std::vector<http::Property> document_fields();

 private:
  struct Known {
    std::optional<Summary> summary;
    Instant answered{};
    std::optional<Instant> asked;  // of the unanswered call
    std::optional<Error> error;    // of the last call
  };
  void begin_round();
  void answered(const std::string& node, const Result<std::string>& answer);
  void end_round();
  boost::json::object node_row(const std::string& node, const Known& known) const;
  boost::json::object document() const;

  const Parts parts_;
  port::Loop& loop_;
  std::map<std::string, Known> nodes_;
  std::set<std::string> missing_;  // answers of this round
  std::vector<Done> waiting_;      // not empty during a round
  std::string document_;
  Instant made_{};
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::dashboard
