import type { Category, Chunk, Consumer, Input, Status } from "../api/documents";
import { escaped } from "../api/request";
import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { BackLink, Card, Empty, Loaded } from "../components/layout";
import { List } from "../components/list";
import { NodePage, type AtNode } from "../components/nodes";
import { dateColumn, nameColumn, numberColumn, proseColumn, Table } from "../components/table";
import { Badge, Fact, Name } from "../components/values";
import { formatBytes, formatDuration, formatNumber, printable } from "../format";
import { linkTo, queryText, useAddress } from "../state/address";
import { t } from "../texts";
import { PathAudit } from "./path_audit";

export const ReceiverPage = () => <NodePage title={t.receiver} hint={t.receiverHint} view={Receiver} />;

function Receiver({ node }: AtNode) {
  const { category } = useAddress().query;
  return (
    <Loaded from={useResource<Status>(`/status${queryText({ node })}`)}>
      {({ receiver, files, consumers = [], inputs = [] }) => (
        <>
          {receiver && (
            <dl class="card figures">
              <Fact label={t.connections}>{formatNumber(receiver.connections)}</Fact>
              <Fact label={t.events}>{formatNumber(receiver.events)}</Fact>
              <Fact label={t.duplicates}>{formatNumber(receiver.duplicates)}</Fact>
              <Fact label={t.rejected}>{formatNumber(receiver.rejected)}</Fact>
              <Fact label={t.pausedStreams}>{formatNumber(receiver.held_streams)}</Fact>
            </dl>
          )}
          {inputs.length > 0 && !category && <Inputs rows={inputs} />}
          {!files && <Empty text={t.noReceiver} />}
          {consumers.length > 0 && !category && <Consumers rows={consumers} />}
          {files && (category ? <Chunks node={node} category={category} /> : <Categories node={node} />)}
          {receiver && !category && <PathAudit node={node} />}
        </>
      )}
    </Loaded>
  );
}

function Inputs({ rows }: { rows: Input[] }) {
  return (
    <Card title={t.inputs} hint={t.inputsHint}>
      <Table<Input>
        rows={rows}
        identify={(row) => row.name}
        empty={t.noMatch}
        columns={[
          nameColumn(t.name, (row) => row.name),
          nameColumn(t.protocol, (row) => row.protocol),
          nameColumn(t.address, (row) => row.address),
          numberColumn(t.connections, (row) => row.connections),
          numberColumn(t.storedLines, (row) => row.stored),
          numberColumn(t.waiting, (row) => row.waiting),
          numberColumn(t.rejected, (row) => row.refused),
          numberColumn(t.dropped, (row) => row.dropped_full + row.dropped_kernel),
        ]}
      />
    </Card>
  );
}

function Consumers({ rows }: { rows: Consumer[] }) {
  return (
    <Card title={t.consumers} hint={t.consumersHint}>
      <Table<Consumer>
        rows={rows}
        identify={(row) => [row.category, row.consumer]}
        empty={t.noMatch}
        columns={[
          nameColumn(t.name, (row) => row.consumer),
          nameColumn(t.category, (row) => row.category),
          numberColumn(t.waiting, (row) => row.lag_bytes, formatBytes),
          numberColumn(t.lag, (row) => (row.lag_bytes > 0 ? row.lag_seconds : null), formatDuration),
          numberColumn(t.missed, (row) => row.missed_bytes || null, formatBytes),
          dateColumn(t.lastConfirmed, (row) => row.confirmed_at),
        ]}
      />
    </Card>
  );
}

function Categories({ node }: AtNode) {
  const { like } = useAddress().query;
  const size = (row: Category, bytes: number) => (row.complete ? "" : "≥ ") + formatBytes(bytes);
  return (
    <Card title={t.categories} hint={t.backlogHint} actions={<Search name="like" label={t.category} />}>
      <List<Category>
        path="/receiver/categories"
        query={{ node, like }}
        identify={(row) => row.category}
        empty={like ? t.noMatch : t.noCategories}
        columns={[
          {
            title: t.category,
            cell: ({ category }) => (
              <a href={linkTo("receiver", { node, category })}>
                <Name text={category} />
              </a>
            ),
          },
          { title: t.size, kind: "number", cell: (row) => size(row, row.bytes) },
          numberColumn(t.chunks, (row) => row.chunks),
          { title: t.backlog, kind: "number", cell: (row) => size(row, row.backlog_bytes) },
          numberColumn(t.backlogChunks, (row) => row.backlog_chunks),
          dateColumn(t.backlogSince, (row) => row.oldest_at),
          dateColumn(t.lastWritten, (row) => row.written_at),
        ]}
      />
    </Card>
  );
}

function Chunks({ node, category }: AtNode & { category: string }) {
  return (
    <Card title={t.chunks} hint={printable(category)} actions={<BackLink detail="category" title={t.categories} />}>
      <List<Chunk>
        path={escaped`/receiver/categories/${category}/chunks`}
        query={{ node }}
        identify={(row) => row.name}
        empty={t.noChunks}
        columns={[
          proseColumn(t.file, (row) => row.name),
          {
            title: t.state,
            cell: ({ open }) => <Badge tone={open ? "good" : "neutral"}>{open ? t.chunkOpen : t.chunkClosed}</Badge>,
          },
          numberColumn(t.size, (row) => row.bytes, formatBytes),
          dateColumn(t.lastWritten, (row) => row.written_at),
        ]}
      />
    </Card>
  );
}
