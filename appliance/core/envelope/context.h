// Context: all that is known about an event besides its bytes and its times, and the name of each part at each output.
// Outputs take these names only from kParts, and tools/reference makes docs/reference/context.md of it. Pure.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "codec/event/block.h"

namespace ph::envelope {

struct Here;

/// The parts from `peer` on are fields of a line (codec/event/line_table.h), so a field cannot replace an earlier part.
enum class Part : uint8_t {
  site,
  node,
  category,
  file,
  topic,
  user,
  client_id,
  peer,
  host,
  program,
  severity,
  stream,
  name_space,
  pod,
  container,
  image,
};

/// The place of a part at each output.
enum class InJson : uint8_t { top, fields };
enum class InLoki : uint8_t { label, metadata };
enum class InOtlp : uint8_t { resource, attribute, severity };
enum class InSyslog : uint8_t { data, header };

struct PartRow {
  ByteView name;
  InJson envelope;
  InJson document;  // of Elasticsearch, whose Common Schema has objects with the names file, user, host and container
  InLoki loki;      // each value of a label is a stream, so a topic as a label would exceed the limit of streams
  InSyslog syslog;
  InOtlp otlp;
  ByteView otlp_key;  // of the semantic conventions, if they have one
  ByteView header;    // of Kafka, and the user property of MQTT
  ByteView content;   // for the manual
};

// tools/reference/context_page.py reads the rows, so each member is a literal. They have the order of Part.
inline constexpr auto kParts = std::to_array<PartRow>({
    {"site", InJson::top, InJson::top, InLoki::label, InSyslog::data, InOtlp::resource, "posthouse.site",
     "posthouse-site", "the site where the event entered"},
    {"node", InJson::top, InJson::top, InLoki::metadata, InSyslog::data, InOtlp::resource, "posthouse.node",
     "posthouse-node", "the node where it entered"},
    {"category", InJson::top, InJson::top, InLoki::label, InSyslog::data, InOtlp::resource, "service.name",
     "posthouse-category", "its category"},
    {"file", InJson::top, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::attribute, "log.file.path",
     "posthouse-file", "the path of its file, without the suffix of a rotation"},
    {"topic", InJson::top, InJson::top, InLoki::metadata, InSyslog::data, InOtlp::attribute,
     "messaging.destination.name", "posthouse-topic", "its MQTT topic"},
    {"user", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::attribute, "user.name",
     "posthouse-user", "the verified user of its MQTT publisher"},
    {"client_id", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::attribute,
     "messaging.client.id", "posthouse-client-id", "the client id of its MQTT publisher"},
    {"peer", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::attribute, "client.address",
     "posthouse-peer", "the address of its sender: syslog, HTTP, OTLP or LSD"},
    {"host", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::header, InOtlp::resource, "host.name",
     "posthouse-host", "the host in its syslog header"},
    {"program", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::header, InOtlp::resource,
     "process.executable.name", "posthouse-program", "the program in its syslog header"},
    {"severity", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::header, InOtlp::severity, "severity_text",
     "posthouse-severity", "the severity in its syslog header"},
    {"stream", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::attribute, "log.iostream",
     "posthouse-stream", "stdout or stderr of a container"},
    {"namespace", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::resource,
     "k8s.namespace.name", "posthouse-namespace", "the namespace of its pod"},
    {"pod", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::resource, "k8s.pod.name",
     "posthouse-pod", "its pod"},
    {"container", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::resource,
     "k8s.container.name", "posthouse-container", "its container"},
    {"image", InJson::fields, InJson::fields, InLoki::metadata, InSyslog::data, InOtlp::resource,
     "container.image.name", "posthouse-image", "the image of its Docker container"},
});
static_assert(kParts.size() == static_cast<size_t>(Part::image) + 1);

/// The header of Kafka and the user property of MQTT with the event's own time.
inline constexpr ByteView kEventTimeHeader = "posthouse-event-time";

/// The views lie in the block, in `here` and in the fields. A part that the event lacks is empty.
class Context {
 public:
  /// A longer field is cut. Loki refuses a label above 2048 bytes, and a byte that is no UTF-8 becomes three.
  static constexpr size_t kFieldMax = 512;

  Context() = default;
  /// `fields`: of the line in the block's table.
  Context(const event::Block& block, const Here& here, ByteView fields);

  ByteView operator[](Part part) const { return values_[static_cast<size_t>(part)]; }
  ByteView& operator[](Part part) { return values_[static_cast<size_t>(part)]; }
  bool operator==(const Context&) const = default;

  /// Calls visit(row, value) for each part that the event has.
  template <class Visit>
  void for_each(const Visit& visit) const {
    for (size_t i = 0; i < kParts.size(); ++i)
      if (!values_[i].empty()) visit(kParts[i], values_[i]);
  }
  /// Returns the parts for which keeps(row) is true.
  template <class Keeps>
  Context only(const Keeps& keeps) const {
    Context out;
    for (size_t i = 0; i < kParts.size(); ++i)
      if (!values_[i].empty() && keeps(kParts[i])) out.values_[i] = values_[i];
    return out;
  }

 private:
  std::array<ByteView, kParts.size()> values_{};
};

/// A text that is made from the context once for consecutive events that share it, as most do. It recognizes them by
/// addresses, so it must not outlive their blocks.
class ContextText {
 public:
  /// Calls write(text, context) on an empty text if the context has changed. The result is valid until the next call.
  template <class Write>
  ByteView of(const event::Block& block, const Here& here, ByteView fields, const Write& write) {
    if (block_ == &block && fields_ == fields.data()) return text_;
    block_ = &block;
    fields_ = fields.data();
    text_.clear();
    write(text_, Context(block, here, fields));
    return text_;
  }

 private:
  const event::Block* block_ = nullptr;
  const char* fields_ = nullptr;
  std::string text_;
};

/// Appends a member of a JSON object, with a comma before it.
void append_json_member(std::string& out, ByteView name, ByteView value);
/// Appends the parts as members of a JSON object, each with a comma before it. `place`: a column of kParts.
void append_json_context(std::string& out, const Context& context, InJson PartRow::* place);

/// Returns the context of the line at `offset` in the payload as encoded user properties of MQTT. A part that is no
/// valid text for MQTT is left out.
std::string mqtt_properties(const event::Block& block, size_t offset, const Here& here);

}  // namespace ph::envelope
