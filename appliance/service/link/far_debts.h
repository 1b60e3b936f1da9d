// FarDebts: the events that senders must keep, although their path has ended on this node. A part of the Intake.
#pragma once

#include <string>

#include "codec/event/block.h"
#include "port/dead_letters.h"
#include "service/link/letter_debts.h"
#include "service/link/pending_far_acks.h"
#include "service/link/unconfirmed_copies.h"

namespace ph::relay {

struct FarDebts {
  const PendingFarAcks& pending;
  LetterDebts letters;
  UnconfirmedCopies unconfirmed;

  /// An event among these records of a log has become a dead letter. Call it before their Intake::far_reached().
  void set_aside(const std::string& log, link::Range records, const port::DeadLetter& letter) {
    const auto block = event::decode_header(letter.block.view());
    if (!block) return;
    for (const auto& [key, positions] : pending.positions_of(log, records, block->id))
      letters.add(letter.route, key.sender, key.stream, positions);
  }
};

}  // namespace ph::relay
