// The numbers of fields are those of logs.proto, logs_service.proto, resource.proto and common.proto in
// opentelemetry-proto.
#include "core/http_output/otlp.h"

#include <algorithm>
#include <map>
#include <protozero/pbf_reader.hpp>
#include <utility>

#include "base/mask.h"
#include "codec/event/event_time.h"
#include "codec/event/otlp_hints.h"
#include "core/http_output/otlp_record.h"
#include "core/http_output/protobuf.h"

namespace ph::post {
namespace {

using protobuf::put_attribute;

/// The severities of syslog with their SeverityNumber.
constexpr std::pair<ByteView, uint32_t> kSeverityNumbers[] = {{"emerg", 21}, {"alert", 19},   {"crit", 18},
                                                              {"err", 17},   {"warning", 13}, {"notice", 10},
                                                              {"info", 9},   {"debug", 5}};

/// Sorts events by resource and scope, and then writes each one straight into the body.
class LogsWriter {
 public:
  explicit LogsWriter(const BodyOptions& options) : options_(options), here_(options.here()), texts_(options) {}

  void add(const Outgoing& one) {
    const ByteView fields = one.details().fields;
    if (std::exchange(entry_, &one.entry()) != &one.entry()) {
      origins_.clear();
      all_records_ = has_only_records(one.block());
    }
    if (std::exchange(hinted_fields_, fields.data()) != fields.data())
      hints_ = event::field_value(fields, event::kOtlpField);
    if ((all_records_ || !hints_.empty()) &&
        record_.read(one.line(), hints_, one.replaced ? static_cast<uint64_t>(one.time_ns) : 0)) {
      // The protocol asks the first collector for the observed time. Without any time, a server would date it to 1970.
      if (!record_.has_time) protobuf::put_fixed_number(record_.fields, 11, static_cast<uint64_t>(one.accepted_ns()));
      append_identity(record_.fields, one, !record_.has_uid);
      return lists_[record_.resource][record_.scope].add({nullptr, keep(record_.fields)}, 0);
    }
    const auto [origin, fresh] = origins_.try_emplace(fields.data());
    if (fresh) origin->second = origin_of(one.block(), fields);
    origin->second.list->add({&one, origin->second.attributes}, one.size + kRecordRest);
  }

  void write(std::string& out) {
    for (const auto& resource : lists_) {
      size_t bytes = resource.first.size();
      for (const auto& [scope, list] : resource.second) bytes += list.bytes;
      const auto write_scopes = [&] {
        out.append(resource.first);
        for (const auto& scope : resource.second)
          protobuf::put_message(out, 2, [&] { write_list(out.append(scope.first), scope.second); }, scope.second.bytes);
      };
      protobuf::put_message(out, 1, write_scopes, bytes);
    }
  }

 private:
  static constexpr size_t kRecordRest = 100;  // about the size of the times and the id

  struct Kept {  // a part of `kept_`
    uint32_t offset = 0;
    uint32_t size = 0;
  };
  struct Item {
    const Outgoing* plain;  // null: `fields` is a whole record
    Kept fields;
  };
  struct List {
    std::vector<Item> items;
    size_t bytes = 0;  // about
    void add(Item item, size_t more) {
      items.push_back(item);
      bytes += item.fields.size + more;
    }
  };
  struct Origin {
    List* list = nullptr;
    Kept attributes;
  };

  bool has_only_records(const event::Block& block) const {
    return event::has_only_otlp_records(block) || std::ranges::any_of(options_.otlp_records, [&](ByteView mask) {
             return mask_matches(mask, block.category);
           });
  }

  Kept keep(ByteView bytes) {
    return {static_cast<uint32_t>(kept_.append(bytes).size() - bytes.size()), static_cast<uint32_t>(bytes.size())};
  }

  Origin origin_of(const event::Block& block, ByteView fields) {
    using envelope::InOtlp, envelope::Part;
    envelope::Context context(block, here_, fields);
    if (context[Part::host].empty()) context[Part::host] = context[Part::node];
    std::string& out = scratch_;
    const auto put_parts = [&](InOtlp place, uint32_t number) {
      context.for_each([&](const envelope::PartRow& row, ByteView value) {
        if (row.otlp == place) put_attribute(out, number, row.otlp_key, value);
      });
    };
    out.clear();
    protobuf::put_message(out, 1, [&] { put_parts(InOtlp::resource, 1); });
    List& list = lists_[out][""];
    out.clear();
    for (const auto& [name, number] : kSeverityNumbers) {
      if (name != context[Part::severity]) continue;
      protobuf::put_number(out, 2, number);
      protobuf::put_text(out, 3, name);
    }
    put_parts(InOtlp::attribute, 6);
    return {&list, keep(out)};
  }

  void append_identity(std::string& out, const Outgoing& one, bool with_uid) {
    if (with_uid) put_attribute(out, 6, "log.record.uid", texts_.id(one));
    if (!one.replaced) return;
    scratch_.clear();
    event::append_time(scratch_, one.original_ns());
    put_attribute(out, 6, "original_time", scratch_);
  }

  void write_list(std::string& out, const List& list) {
    for (const Item& item : list.items) {
      const ByteView fields = ByteView(kept_).substr(item.fields.offset, item.fields.size);
      if (!item.plain) {
        protobuf::put_text(out, 2, fields);
        continue;
      }
      const Outgoing& one = *item.plain;
      const auto write_record = [&] {
        if (one.has_own_time || one.replaced) protobuf::put_fixed_number(out, 1, static_cast<uint64_t>(one.time_ns));
        protobuf::put_fixed_number(out, 11, static_cast<uint64_t>(one.accepted_ns()));
        protobuf::put_any_text(out, 5, one.text(scratch_));
        append_identity(out.append(fields), one, true);
      };
      protobuf::put_message(out, 2, write_record, one.size + fields.size() + kRecordRest);
    }
  }

  const BodyOptions& options_;
  const envelope::Here here_;
  const char* hinted_fields_ = nullptr;  // of the previous event; most lines share theirs
  ByteView hints_;                       // among them
  SharedTexts texts_;
  RestoredRecord record_;
  std::map<std::string, std::map<std::string, List>> lists_;  // by resource and scope
  const Entry* entry_ = nullptr;
  bool all_records_ = false;               // of `entry_`
  std::map<const char*, Origin> origins_;  // of `entry_`, by the set of fields in its table
  std::string kept_;
  std::string scratch_;
};

/// Returns the last field with this number that is a text or a message.
ByteView sized_field_of(ByteView message, uint32_t number) {
  ByteView out;
  for (protozero::pbf_reader in(message.data(), message.size());
       in.next(number, protozero::pbf_wire_type::length_delimited);) {
    const protozero::data_view view = in.get_view();
    out = {view.data(), view.size()};
  }
  return out;
}

}  // namespace

void append_otlp_body(std::string& out, const std::vector<Outgoing>& events, const BodyOptions& options) {
  LogsWriter writer(options);
  for (const Outgoing& one : events) writer.add(one);
  writer.write(out);
}

OtlpPartialSuccess read_otlp_response(ByteView body) {
  try {
    const ByteView partial = sized_field_of(body, 1);
    OtlpPartialSuccess out{.message = std::string(sized_field_of(partial, 2))};
    for (protozero::pbf_reader in(partial.data(), partial.size()); in.next(1, protozero::pbf_wire_type::varint);)
      out.rejected = static_cast<uint64_t>(std::max<int64_t>(in.get_int64(), 0));
    return out;
  } catch (const protozero::exception&) {
    return {};
  }
}

ByteView otlp_status_message(ByteView body) {
  try {
    const ByteView message = sized_field_of(body, 2);
    return message.empty() ? body : message;
  } catch (const protozero::exception&) {
    return body;
  }
}

}  // namespace ph::post
