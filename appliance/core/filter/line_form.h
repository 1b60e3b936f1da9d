// LineForm: an event, the line that is stored for it, and the places at which that line repeats the event. Pure.
//
// Filter searches both texts separately, and then replaces the secrets of both in the line at once. To mask the event
// first would replace a secret twice, and could destroy the header of a syslog message before it is parsed.
#pragma once

#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/filter/filter.h"
#include "core/filter/secret.h"

namespace ph::filter {

struct LineForm {
  /// Bytes of `original` that the line has at `place`. Their Escape must keep ASCII letters and digits.
  struct Part {
    Extent source;
    size_t place = 0;
    Escape escape = nullptr;
  };

  /// Bytes of `original` that the sender wrote as a text of their own. Anchors of masks also match at its ends.
  struct Text {
    Extent source;
    bool in_json = false;  // it has the escapes of a JSON string
  };

  /// Begins an empty line for the bytes `piece` of `text`. The other bytes are context for masks.
  void reset(ByteView text, Extent piece);
  /// Appends `bytes`, which lie in `original`.
  void append(ByteView bytes, Escape escape);
  /// Appends the event as base64. It must become the last string of a JSON line.
  void append_base64();
  /// Adds `bytes`, which lie in `original`, to `texts`.
  void add_text(ByteView bytes, bool in_json);
  /// Returns true if a mask has removed any of `bytes`, which lie in `original`.
  bool has_removed(ByteView bytes) const;
  /// Returns `bytes`, which lie in `original`, with the replacement of each secret that reaches into them.
  std::string without_removed(ByteView bytes) const;

  ByteView original;
  Extent event;
  bool open = false;  // the text continues behind `original` (Filter::apply())
  std::string line;   // without a newline
  std::vector<Part> parts;
  std::vector<Text> texts;
  bool names_category = false;  // a dropped event is counted under its category, so it needs `removed`, too
  Extent base64;                // in `line`
  /// The secrets of `original`, sorted. Filter adds to those that the caller knows from an earlier piece.
  std::vector<Secret> removed;
};

/// The Escape of bytes that the line has as they are.
void append_unchanged(std::string& out, ByteView bytes);

/// Returns the line without `form.removed` and without its own secrets. Adds the latter to `form.removed`.
std::string masked_line(LineForm& form, std::vector<Secret> in_line);

}  // namespace ph::filter
