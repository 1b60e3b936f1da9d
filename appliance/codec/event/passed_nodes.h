// The nodes that an event has passed, as evidence that a node has had it (service/events/docs/event_identity.md).
//
// The hop list of a block begins with the site of its origin. One later entry is '/', which no site contains, followed
// by a mark for each node, oldest first.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

#include "codec/event/block.h"

namespace ph::event {

/// A hash of a node's id, then one of its name, in printable characters. The name only tells apart the clones of a
/// data directory: it never makes two ids equal.
class NodeMark {
 public:
  static constexpr size_t kIdSize = 8;
  static constexpr size_t kSize = 11;

  /// An empty name stands for any name.
  explicit NodeMark(const NodeId& id = {}, std::string_view name = {});
  const NodeId& id() const { return id_; }
  std::string_view text() const { return {text_.data(), text_.size()}; }

 private:
  NodeId id_;
  std::array<char, kSize> text_{};
};

inline constexpr size_t kPassedNodesMax = 23;  // fill one entry of the hop list

/// Returns the marks of the nodes that the event has left, oldest first.
std::string_view marks_of(const Block& block);
bool has_passed(const Block& block, const NodeMark& node);
/// Returns true if the event has entered at this node, and has passed another one since.
bool returns_from(const Block& block, const NodeId& node);
/// Returns true if the marks show that the event has entered at the node that its id names. An adopted event names the
/// relay that has brought it, and a peer can send any marks. But each receiver appends the mark of its sender, so the
/// mark of that relay then follows another one.
bool entered_at_origin(const Block& block);
/// Adds a site to the hop list, unless it is the latest one or the list is full.
void add_site(Block& block, std::string_view site);
/// Requires a site on the list. Errors: event.hop_limit.
Result<> add_node(Block& block, const NodeMark& node);
/// Adds the origin, unless it has a mark, before the event gets another id. Requires a site on the list.
void keep_origin(Block& block);
std::vector<std::string> sites_of(const Block& block);

}  // namespace ph::event
