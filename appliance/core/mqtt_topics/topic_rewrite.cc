#include "core/mqtt_topics/topic_rewrite.h"

#include <algorithm>
#include <array>

#include <fmt/format.h>
#include "codec/mqtt/text.h"
#include "core/mqtt_topics/level_tree.h"

namespace ph::topics {
namespace {

/// Different names stay different, and none can be read as more than one level, or as the begin of a `$` topic.
void append_name(std::string& out, ByteView name) {
  for (size_t i = 0; i < name.size(); ++i) {
    const char c = name[i];
    if (c != '+' && c != '#' && c != '/' && c != '%' && c != '\0' && (c != '$' || i > 0)) {
      out += c;
      continue;
    }
    out += fmt::format("%{:02X}", static_cast<uint8_t>(c));
  }
}

struct Captures {
  std::array<ByteView, 9> values;
  size_t count = 0;
  void add(ByteView value) {
    if (count < values.size()) values[count++] = value;
  }
};

std::optional<Captures> capture(ByteView from, ByteView topic) {
  Captures out;
  bool from_more = true;
  bool topic_more = true;
  for (;;) {
    const ByteView wanted = take_level(from, from_more);
    if (wanted == "#") {
      out.add(topic);
      return out;
    }
    const ByteView level = take_level(topic, topic_more);
    if (wanted == "+")
      out.add(level);
    else if (wanted != level)
      return std::nullopt;
    if (!topic_more) {
      if (!from_more) return out;
      if (from != "#") return std::nullopt;
      out.add({});
      return out;
    }
    if (!from_more) return std::nullopt;
  }
}

std::string fill(ByteView to, const Captures& captures, ByteView client_id, ByteView username) {
  std::string out;
  for (size_t i = 0; i < to.size(); ++i) {
    const ByteView rest = to.substr(i);
    if (rest.size() >= 3 && rest[0] == '{' && rest[2] == '}' && rest[1] >= '1' && rest[1] <= '9') {
      const size_t n = static_cast<size_t>(rest[1] - '1');
      if (n < captures.count) out += captures.values[n];
      i += 2;
    } else if (rest.starts_with("%c") || rest.starts_with("%u")) {
      append_name(out, rest[1] == 'c' ? client_id : username);
      ++i;
    } else {
      out += to[i];
    }
  }
  return out;
}

}  // namespace

std::string fill_client(ByteView text, ByteView client_id, ByteView username) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    const ByteView rest = text.substr(i);
    if (rest.starts_with("%c") || rest.starts_with("%u")) {
      append_name(out, rest[1] == 'c' ? client_id : username);
      ++i;
    } else {
      out += text[i];
    }
  }
  return out;
}

TopicRewrite::TopicRewrite(std::vector<RewriteRule> rules) : rules_(std::move(rules)) {
  for (size_t i = 0; i < rules_.size(); ++i) by_from_.insert(rules_[i].from).value.push_back(i);
}

std::optional<std::string> TopicRewrite::apply(RewriteRule::On on, ByteView topic, ByteView client_id,
                                               ByteView username) const {
  size_t first = rules_.size();
  by_from_.match(topic, false, [&](const std::vector<size_t>& numbers) {
    for (const size_t i : numbers)
      if (rules_[i].on == RewriteRule::On::both || rules_[i].on == on) first = std::min(first, i);
  });
  const auto captures = first < rules_.size() ? capture(rules_[first].from, topic) : std::nullopt;
  if (!captures) return std::nullopt;
  std::string out = fill(rules_[first].to, *captures, client_id, username);
  const bool valid = on == RewriteRule::On::publish ? mqtt::topic_valid(out) : mqtt::filter_valid(out);
  if (!valid || out.size() > UINT16_MAX) return std::nullopt;
  return out;
}

}  // namespace ph::topics
