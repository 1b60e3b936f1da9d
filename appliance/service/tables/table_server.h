// TableServer: serves the regular tables of a core to replicants (replicant_engine.h). Event plane's loop.
//
// Polls are answered from the recent revisions of the core's copy, so etcd has one watch for each core. All other calls
// go to the core's engine. A core without a current copy refuses all calls, and the replicant selects another one.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "port/peers.h"
#include "service/tables/calls.h"
#include "store/table/table_store.h"

namespace ph::tables {

class TableServer {
 public:
  TableServer(port::Loop& loop, port::Peers& peers, table::TableStore& tables);
  ~TableServer();
  TableServer(const TableServer&) = delete;
  TableServer& operator=(const TableServer&) = delete;

 private:
  using Respond = port::Peers::Respond;
  struct Replicant {
    calls::Poll poll;
    Respond respond;                     // null: no poll waits
    std::unique_ptr<port::Timer> timer;  // ends the poll, then removes this entry
  };
  void serve(const std::string& from, ByteView bytes, Respond respond);
  void on(const std::string& from, const calls::Load& request, Respond respond);
  void on(const std::string& from, const calls::Head& request, Respond respond);
  void on(const std::string& from, const calls::Commit& request, Respond respond);
  void on(const std::string& from, const calls::Page& request, Respond respond);
  void on(const std::string& from, const calls::Poll& request, Respond respond);
  void answer_poll(const std::string& name, bool even_if_empty);
  template <class T, class Convert>
  port::TableEngine::Done<T> answering(Respond respond, Convert convert);

  port::Loop& loop_;
  port::Peers& peers_;
  table::TableStore& tables_;
  std::map<std::string, Replicant> replicants_;
  std::shared_ptr<void> calls_ = std::make_shared<bool>();  // each open call to the engine has a reference
  std::shared_ptr<void> watch_;
};

}  // namespace ph::tables
