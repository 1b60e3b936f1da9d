// Inquiries of any node with a certificate, and rosters from other nodes.
#include "core/members/records.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph;
  using namespace ph::members;
  const ByteView input(reinterpret_cast<const char*>(data), size);
  if (const auto roster = decode_roster(input))
    PH_ASSERT(decode_roster(encode(*roster)).value() == *roster, "round trip");
  const auto request = peer::unpack<Request>(input);
  Roster roster{.invitations = {{"r*", Role::replicant}}};
  if (!request || !admit(roster, {request->member, request->lost_ticket}, {})) return 0;
  const Member& admitted = roster.members.front();
  PH_ASSERT(roster.valid() && admitted.name.starts_with('r') && !admitted.votes() && admitted.ticket == 0,
            "as invited");
  return 0;
}
