// SyslogLines: makes the filtered line of a syslog message, with its time and fields. Pure. Used by the syslog input
// and by `route explain`.
//
// A raw line is the message as it was received. A newline inside becomes "#012", as in rsyslog's files.
// docs/reference/formats.md lists the members of a JSON line.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/time.h"
#include "codec/event/line_table.h"
#include "codec/syslog/framer.h"
#include "codec/syslog/message.h"
#include "core/filter/line_form.h"

namespace ph::intake {

struct SyslogArrival {
  syslog::Piece piece;
  const std::optional<syslog::Message>& fields;  // of piece.bytes(); none for a further piece
  ByteView peer;                                 // address without port
  WallTime received;
};

/// The state that the pieces of one message share. Each sender has its own.
struct SyslogMessageState {
  std::optional<int64_t> time_ns;
  std::string fields;
  /// A secret of an earlier piece, counted from the next piece. It ends at SIZE_MAX if its end was out of sight.
  filter::Secret open_secret;

  event::Details details() const { return {time_ns, fields}; }
};

class SyslogLines {
 public:
  /// `names_category`: the caller needs masked() also for messages that the filter drops.
  explicit SyslogLines(bool json, bool names_category = false) : json_(json) { form_.names_category = names_category; }

  struct Line {
    ByteView text;  // with a newline; valid until the next call
    std::optional<size_t> dropped_by;
    bool masked = false;
    bool overrun = false;
  };
  /// `filter` may be null. The details in `state` lack each field that a mask has changed.
  Line make(const SyslogArrival& arrival, const filter::Filter* filter, SyslogMessageState& state);
  /// Returns a part of the message of the last make() without its secrets.
  std::string masked(ByteView part) const { return form_.without_removed(part); }
  /// Returns the address of a sender without the secrets that masks find in it, alone or as the member of a JSON line.
  std::string masked_peer(ByteView peer, const filter::Filter& filter) const;

 private:
  void write_json(const SyslogArrival& arrival);
  Line apply(const filter::Filter& filter, const syslog::Piece& piece, filter::Secret& open_secret);
  void find_details(const SyslogArrival& arrival, bool masked, SyslogMessageState& state) const;

  const bool json_;
  filter::LineForm form_;
  WallTime received_{};
  std::string received_text_;
};

}  // namespace ph::intake
