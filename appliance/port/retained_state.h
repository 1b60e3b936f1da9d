// RetainedState: the retained values and remembered deletions of a broker, as links compare them
// (service/events/docs/retained_state.md). The broker implements it, and the event plane calls it on its loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "core/link/retained_digest.h"
#include "port/message_sink.h"

namespace ph::port {

class ClientWills;

class RetainedState {
 public:
  /// Finds the values and deletions of some filters in steps. One that changes meanwhile may be left out.
  class Search {
   public:
    virtual ~Search() = default;
    /// Appends those of the next step, each with a stamp. Returns false if it was the last step.
    virtual bool next(std::vector<Message>& found) = 0;
  };

  /// A value of another site that has lost here, although it seems to be the younger one.
  struct Beaten {
    link::BeatenValue value;
    std::shared_ptr<const std::string> provenance;  // as in Message
  };

  virtual ~RetainedState() = default;

  /// Returns the wills that routes take. They are state of this site, too.
  virtual ClientWills& wills() = 0;

  /// Returns false while the data level allows no stamps.
  virtual bool compares() const = 0;
  /// Finds what routes may forward, so it leaves out commands, and values whose origin is unknown.
  virtual std::unique_ptr<Search> search(std::vector<std::string> filters) = 0;
  /// Does the same for one topic.
  std::optional<Message> find(const std::string& topic) {
    std::vector<Message> found;
    for (const auto one = search({topic}); one->next(found);) {
    }
    return found.empty() ? std::nullopt : std::optional(std::move(found.front()));
  }
  /// Finds the commands that have come by this path, and have kept their topic. With `forgotten_by`, only those that
  /// this broker has forgotten.
  virtual std::unique_ptr<Search> search_commands(std::vector<std::string> filters, link::RetainedPath path,
                                                  std::optional<link::RetainedRuns> forgotten_by) = 0;
  /// Returns which of its own values the broker has.
  virtual link::RetainedRuns runs() const = 0;
  /// Returns the digests of the values and deletions that have come by this path, from one origin or from all.
  virtual link::RetainedDigests digests(link::RetainedPath path, std::optional<uint64_t> origin,
                                        size_t parts) const = 0;
  /// Returns the number of values that comparisons have changed so far.
  virtual uint64_t repairs() const = 0;
  /// Returns the number of values of this node whose versions were raised so far.
  virtual uint64_t raises() const = 0;
  /// Returns a number that increases with each change of a value.
  virtual uint64_t changes() const = 0;
  /// Runs `news` soon after a repair or a raise, and when there are beaten values.
  [[nodiscard]] virtual std::shared_ptr<void> watch(std::function<void()> news) = 0;
  /// Returns the beaten values that have come by this subscription, or else by routes, and forgets them.
  virtual std::vector<Beaten> take_beaten(std::optional<link::RetainedPath> subscription) = 0;
  /// Raises the version of the topic's value if the report is right, and this node is its writer.
  virtual void raise(ByteView topic, const link::BeatenValue& report, Instant reported) = 0;
  /// Returns the stamp for a value that enters at this node without a client; none unless compares().
  virtual RetainedStamp next_stamp(ByteView topic) = 0;
};

}  // namespace ph::port
