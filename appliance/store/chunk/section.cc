#include "store/chunk/section.h"

#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"
#include "store/chunk/category_entry.h"

namespace ph::chunk {
namespace {

constexpr uint8_t kSectionVersion = stored::version("chunk_section");
constexpr ByteView kSectionMagic = "PHSEC";
constexpr size_t kFooterFieldBytes = 16;
constexpr size_t kFooterBytes = kFooterFieldBytes + 4 + kSectionMagic.size() + 1;
constexpr uint32_t kSkippableFrame = 0x184D2A50;                     // RFC 8878, 3.1.2
constexpr ByteView kGzipHead{"\x1f\x8b\x08\x04\0\0\0\0\0\x03", 10};  // RFC 1952, with FEXTRA
constexpr ByteView kGzipTail{"\x03\0\0\0\0\0\0\0\0\0", 10};          // an empty block, its checksum and its size

/// The offsets of a section in its file.
struct Footer {
  uint64_t former_last = 0;
  port::Extent lines;
  port::Extent table;
};

std::string wrapper_head(Compression how, size_t content) {
  std::string out;
  if (how == Compression::zstd) {
    put_fixed(out, kSkippableFrame);
    put_fixed(out, static_cast<uint32_t>(content));
    return out;
  }
  PH_ASSERT(content + 4 <= UINT16_MAX, "a section has few frames");
  out = kGzipHead;
  put_fixed(out, static_cast<uint16_t>(content + 4));
  out += "PH";
  put_fixed(out, static_cast<uint16_t>(content));
  return out;
}

ByteView wrapper_tail(Compression how) {
  return how == Compression::gzip ? kGzipTail : ByteView();
}

/// Returns nullopt if no section ends at this offset.
Result<std::optional<Footer>> read_footer(port::File& file, Compression how, uint64_t end) {
  std::string bytes(kFooterBytes + wrapper_tail(how).size(), '\0');
  if (end < bytes.size()) return std::nullopt;
  const uint64_t at = end - bytes.size();
  PH_TRY(file.read_at(at, bytes.data(), bytes.size()));
  Reader in(bytes);
  const auto former_last = in.fixed<uint64_t>();
  const uint64_t lines = in.fixed<uint32_t>(), table = in.fixed<uint32_t>(), head = wrapper_head(how, 0).size();
  if (in.fixed<uint32_t>() != crc32c(ByteView(bytes).substr(0, kFooterFieldBytes)) || lines + head + table > at ||
      in.rest() != std::string(kSectionMagic).append(1, static_cast<char>(kSectionVersion)).append(wrapper_tail(how)))
    return std::nullopt;
  return Footer{former_last, {at - table - head - lines, at - table - head}, {at - table, at}};
}

std::string encode_table(const std::vector<Section::Frame>& frames) {
  std::string out;
  put_varint(out, frames.size());
  for (const Section::Frame& f : frames) put_varint(out, f.line_bytes);
  for (const Section::Frame& f : frames)
    put_varint(out, f.size >= f.line_bytes ? 2 * (f.size - f.line_bytes) : 2 * (f.line_bytes - f.size) - 1);
  return out;
}

/// Sets the frames and the beginning of a section that has its lines and its end.
Result<> decode_table(ByteView table, Section& section) {
  Reader in(table);
  const uint64_t count = in.varint();
  if (count > Section::kFramesMax) return fail(errors::damaged);
  section.frames.assign(count, {});
  for (Section::Frame& f : section.frames) f.line_bytes = in.varint();
  uint64_t left = section.lines.size();
  section.first = section.last;
  for (Section::Frame& f : section.frames) {
    const uint64_t difference = in.varint();
    f.size = difference % 2 == 0 ? f.line_bytes + difference / 2 : f.line_bytes - difference / 2 - 1;
    if (f.line_bytes > left || f.size > section.first) return fail(errors::damaged);
    left -= f.line_bytes;
    section.first -= f.size;
  }
  return in.ok() && left == 0 ? Result<>() : fail(errors::damaged);
}

Result<std::string> compressed(Compressor& compressor, Compression how, std::string bytes) {
  std::string out;
  const LinePart whole(Slice(std::move(bytes)));
  PH_TRY(compressor.member(how, {&whole, 1}, [&out](ByteView piece) {
    out.append(piece);
    return Result<>();
  }));
  return out;
}

}  // namespace

Result<StreamDecompressor::Step> step_in_chunk(StreamDecompressor& decompressor, ByteView input, std::string& out) {
  auto step = decompressor.step(input, out);
  if (!step && step.error().code == compression_errors::malformed) step.error().code = errors::damaged;
  return step;
}

Result<Section> read_frames(port::File& file, Compression how, uint64_t first, uint64_t last) {
  if (last - first > 2 * Section::kLinesMax) return fail(errors::damaged);
  std::string bytes(last - first, '\0');
  PH_TRY(file.read_at(first, bytes.data(), bytes.size()));  // missing bytes stay 0, and fail a checksum
  const auto decompressor = StreamDecompressor::make(format_of(how));
  Section out{.first = first, .last = last};
  Section::Frame frame;
  for (ByteView input = bytes; !input.empty() || frame.size > 0;) {
    PH_ASSIGN(const StreamDecompressor::Step step, step_in_chunk(*decompressor, input, out.lines));
    if (step.consumed + step.produced == 0 || out.lines.size() > Section::kLinesMax ||
        out.frames.size() == Section::kFramesMax)
      return fail(errors::damaged);
    input.remove_prefix(step.consumed);
    frame.size += step.consumed;
    frame.line_bytes += step.produced;
    if (step.member_ended) out.frames.push_back(std::exchange(frame, {}));
  }
  return out;
}

Result<std::string> encode_section(const Section& section, Compression how, Compressor& compressor) {
  PH_ASSIGN(std::string out, compressed(compressor, how, section.lines));
  PH_ASSIGN(const std::string table, compressed(compressor, Compression::zstd, encode_table(section.frames)));
  std::string footer;
  put_fixed(footer, section.last);
  put_fixed(footer, static_cast<uint32_t>(out.size()));
  put_fixed(footer, static_cast<uint32_t>(table.size()));
  put_fixed(footer, crc32c(footer));
  footer.append(kSectionMagic).push_back(static_cast<char>(kSectionVersion));
  out.append(wrapper_head(how, table.size() + footer.size())).append(table).append(footer).append(wrapper_tail(how));
  return out;
}

Result<Section> read_section(port::File& file, Compression how, uint64_t offset) {
  PH_ASSIGN(const port::FileStat stat, file.stat());
  std::optional<Footer> found;
  for (uint64_t end = stat.size; end > 0; end = found->lines.first) {
    PH_ASSIGN(const auto footer, read_footer(file, how, end));
    if (!footer || footer->former_last <= offset) break;
    found = footer;
  }
  if (!found) return stored::refuse("chunk_section", errors::damaged);
  PH_ASSIGN(Section out, read_frames(file, how, found->lines.first, found->lines.last));
  PH_ASSIGN(const Section table, read_frames(file, Compression::zstd, found->table.first, found->table.last));
  out.last = found->former_last;
  PH_TRY(decode_table(table.lines, out));
  if (out.first > offset) return fail(errors::damaged);
  return out;
}

Result<std::optional<uint64_t>> former_size(port::File& file, Compression how) {
  if (how == Compression::none) return std::nullopt;
  PH_ASSIGN(const port::FileStat stat, file.stat());
  PH_ASSIGN(const auto footer, read_footer(file, how, stat.size));
  return footer ? std::optional(footer->former_last) : std::nullopt;
}

Result<bool> is_as_written(port::File& file, Compression how) {
  const auto decompressor = StreamDecompressor::make(format_of(how));
  std::string buffer(StreamDecompressor::kStepBytes, '\0'), lines;
  ByteView input;
  Section::Frame frame;
  for (uint64_t offset = 0;; lines.clear()) {
    if (input.empty()) {
      PH_ASSIGN(const size_t got, file.read_at(offset, buffer.data(), buffer.size()));
      if (got == 0 && frame.size == 0) return offset > 0;
      input = ByteView(buffer).substr(0, got);
      offset += got;
    }
    const auto step = decompressor->step(input, lines);
    if (!step || step->consumed + step->produced == 0) return false;
    input.remove_prefix(step->consumed);
    frame.size += step->consumed;
    frame.line_bytes += step->produced;
    if (step->member_ended && std::exchange(frame, {}).line_bytes == 0) return false;
  }
}

Result<uint64_t> end_offset(port::Directory& directory, const std::string& name, uint64_t size) {
  if (compression_of(name) == Compression::none) return size;
  PH_ASSIGN(const auto file, directory.open(name));
  PH_ASSIGN(const auto former, former_size(*file, compression_of(name)));
  return former.value_or(size);
}

}  // namespace ph::chunk
