// Conversions: the encoding, format and filters that apply to each part of a source file. Owned by the agent.
//
// The files are the spool, so a line is converted each time that it is read. A receiver recognizes a repeated line by
// its position, and an HTTP server by the key of its batch. If new settings made other events of such a line, events
// would be lost or counted wrongly. At each start, the lines that a target may have got are therefore *pinned* to the
// rules that they were read with. After a stop these are the lines in flight; after a crash, the reserved positions
// (reserved_positions.h) that the file has.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "core/agent/conversion_records.h"
#include "core/agent/source_fields.h"
#include "core/filter/filter.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;

struct Conversion {
  uint64_t id = 0;
  LineRules rules;
  std::shared_ptr<const filter::Filter> filter;  // null: the rules have none
  bool stored = false;
};

class Conversions {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::KeyedStore& store;
    const SourceTree& tree;
    GenerationTable& table;
    Ledger& ledger;
  };

  explicit Conversions(const Parts& parts) : parts_(parts) {}

  /// Sets the conversions of the stored generations, and writes their records with the next flush. `damaged` decides
  /// about an unreadable record. Errors: of the store, of `damaged`, agent.bad_pattern.
  Result<> load(const std::function<Result<>(const Error&, ByteView key)>& damaged);
  /// Sets the conversion of a new generation.
  void begin(Generation& g);
  /// Gives the present lines of a new generation the modification time of their file as their own time.
  void date_by_file(Generation& g);
  /// Writes the pins of a generation at a stop, if a target has reported lines that it never sent.
  void stop(Generation& g);

  static ReadingRecord record_of(const Generation& g);
  /// Returns the conversion of the next line of a cursor, and the position at which another one begins.
  static PinnedConversion at_read(const Cursor& c);
  /// Returns the fields of the lines that are read with a conversion, which may be null.
  static SourceFields fields_of(const Generation& g, const Conversion* conversion);

 private:
  Result<Conversion*> make(LineRules rules);
  const Conversion* with_id(uint64_t id) const;
  LogFormat default_format(const Generation& g) const;
  void choose(Generation& g, LogFormat by_default);
  void restore(Generation& g, const ReadingRecord& record);
  void write(Generation& g, bool complete);

  const Parts parts_;
  std::map<uint64_t, Conversion> known_;  // by id
};

}  // namespace ph::agent
