#include "store/chunk/compressor.h"

namespace ph::chunk {

std::string_view suffix_of(Compression how) {
  switch (how) {
    case Compression::gzip:
      return ".gz";
    case Compression::zstd:
      return ".zst";
    case Compression::none:
      break;
  }
  return "";
}

Compression compression_of(std::string_view file) {
  for (Compression how : {Compression::gzip, Compression::zstd})
    if (file.ends_with(suffix_of(how))) return how;
  return Compression::none;
}

CompressedFormat format_of(Compression how) {
  PH_ASSERT(how != Compression::none, "plain lines have no compressed format");
  return how == Compression::gzip ? CompressedFormat::gzip : CompressedFormat::zstd;
}

Result<uint64_t> Compressor::member(Compression how, std::span<const LinePart> lines, const Out& out) {
  const bool is_gzip = format_of(how) == CompressedFormat::gzip;
  std::unique_ptr<StreamCompressor>& stream = is_gzip ? gzip_ : zstd_;
  if (!stream) stream = StreamCompressor::make(format_of(how), is_gzip ? kGzipLevel : kZstdLevel);
  stream->reset();
  uint64_t made = 0;
  const Out counted = [&](ByteView piece) {
    made += piece.size();
    return out(piece);
  };
  for (const LinePart& line : lines) PH_TRY(stream->add(line.bytes().view(), false, counted));
  PH_TRY(stream->add({}, true, counted));
  return made;
}

}  // namespace ph::chunk
