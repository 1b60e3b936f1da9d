#include "core/http_output/outgoing.h"

#include <map>
#include <tuple>
#include <utility>

#include "base/json_text.h"
#include "base/utf8.h"

namespace ph::post {
namespace {

/// Loki refuses an entry with more than 64 KiB of structured metadata, which a topic alone can have.
constexpr size_t kMetadataValueMax = 1024;

void append_label(std::string& out, ByteView name, ByteView value) {
  append_json_string(out += ',', name);
  append_json_string(out += ':', value);
}

std::vector<Group> loki_streams(const Request& request, const BodyOptions& options) {
  std::map<std::tuple<ByteView, ByteView, std::string>, std::vector<Outgoing>, std::less<>> streams;
  SharedTexts texts(options);
  uint32_t place = 0;
  for (const Piece& piece : request.pieces) {
    const ByteView category = piece.entry->block.category, site = envelope::site_of(piece.entry->block, options.site);
    auto stream = streams.end();
    for_each_outgoing(piece, place, [&](const Outgoing& one) {
      const ByteView fields = texts.chosen_labels(one);
      if (stream == streams.end() || std::get<2>(stream->first) != fields)
        stream = streams.find(std::tuple(category, site, fields));
      if (stream == streams.end()) stream = streams.try_emplace({category, site, std::string(fields)}).first;
      if (place++ == 0) stream->second.reserve(request.events);
      stream->second.push_back(one);
    });
  }
  std::vector<Group> out;
  for (auto& [key, events] : streams) {
    std::string labels = "\"category\":";
    append_json_string(labels, std::get<0>(key));
    append_label(labels, "site", std::get<1>(key));
    for (const auto& [name, value] : options.labels) append_label(labels, name, value);
    out.push_back({labels + std::get<2>(key), std::move(events)});
  }
  return out;
}

}  // namespace

std::vector<Group> groups_of(const Request& request, const BodyOptions& options) {
  if (options.format == Format::loki) return loki_streams(request, options);
  std::vector<Group> out(1);
  if (options.format == Format::lines) return out;  // no time can be refused, so the body is made from the request
  std::vector<Outgoing>& events = out.front().events;
  events.reserve(request.events);
  for (const Piece& piece : request.pieces)
    for_each_outgoing(piece, static_cast<uint32_t>(events.size()), [&](const Outgoing& one) { events.push_back(one); });
  return out;
}

ByteView SharedTexts::id(const Outgoing& one) {
  if (std::exchange(id_entry_, &one.entry()) != &one.entry()) {
    id_.clear();
    envelope::append_id_prefix(id_, one.block());
    id_prefix_ = id_.size();
  }
  id_.resize(id_prefix_);
  const event::Details details = one.details();
  const ByteView text = event::original_text(one.line(), details.fields, id_text_);
  envelope::append_id_rest(id_, one.block(), {one.position(), text, details.time_ns});
  return id_;
}

ByteView SharedTexts::chosen_labels(const Outgoing& one) {
  if (options_.fields.empty()) return {};
  return labels_.of(one.block(), here_, one.details().fields, [this](std::string& out, const envelope::Context& all) {
    all.for_each([&](const envelope::PartRow& row, ByteView value) {
      if (row.loki != envelope::InLoki::label && options_.is_label(row)) append_label(out, row.name, value);
    });
  });
}

ByteView SharedTexts::metadata(const Outgoing& one) {
  return metadata_.of(one.block(), here_, one.details().fields, [this](std::string& out, const envelope::Context& all) {
    all.for_each([&](const envelope::PartRow& row, ByteView value) {
      if (!options_.is_label(row)) envelope::append_json_member(out, row.name, beginning(value, kMetadataValueMax));
    });
  });
}

ByteView SharedTexts::document_members(const Outgoing& one) {
  return document_.of(one.block(), here_, one.details().fields, [](std::string& out, const envelope::Context& all) {
    envelope::append_json_context(out, all, &envelope::PartRow::document);
  });
}

void SharedTexts::append_open_envelope(std::string& out, const Outgoing& one) {
  // With the time of the piece, a request that is sent again after a restart has the same text.
  if (std::exchange(envelope_piece_, one.piece) != one.piece)
    envelope_.emplace(one.block(), here_, from_unix_ms(one.piece->time_ns / kMillisecondNs));
  envelope_->append(out, one.offset);
  out.pop_back();
}

}  // namespace ph::post
