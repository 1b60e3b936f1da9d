// KeptReceipts: the receipts of a manager, relay or gateway. The node refuses their keys. Event plane's loop.
//
// The file fleet/receipts has a version byte, and then a ReceiptList. No backup contains it, so no restore replaces it.
#pragma once

#include <vector>

#include "core/fleet/receipts.h"
#include "service/fleet/member_host.h"
#include "service/fleet/revocations.h"

namespace ph::fleet {

class KeptReceipts {
 public:
  KeptReceipts(MemberHost& host, Revocations& revocations) : host_(host), revocations_(revocations) {}

  /// Reads the file. It is one of many copies, so damage is only logged.
  void load();
  const ReceiptList& list() const { return list_; }
  void add(const std::vector<Receipt>& receipts, size_t most);
  /// Writes the file if it is outdated. Call it once a second, because a write can fail.
  void save();

 private:
  void refuse_keys();

  MemberHost& host_;
  Revocations& revocations_;
  ReceiptList list_;
  bool unsaved_ = false;
  bool writing_ = false;
  bool failing_ = false;
};

}  // namespace ph::fleet
