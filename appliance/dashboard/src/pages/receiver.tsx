import { escaped } from "../api/request";
import { useResource } from "../api/resource";
import { Search } from "../components/filters";
import { Card, Empty, Loaded } from "../components/layout";
import { List } from "../components/list";
import { NodePage, type AtNode } from "../components/nodes";
import { dateColumn, numberColumn, proseColumn } from "../components/table";
import { Badge, Fact, Name } from "../components/values";
import { formatBytes, formatNumber, printable } from "../format";
import { linkTo, queryText, useAddress } from "../state/address";
import { t } from "../texts";

interface Category {
  category: string;
  bytes: number;
  chunks: number;
  backlog_chunks: number;
  backlog_bytes: number;
  oldest_at: string | null;
  written_at: string | null;
  complete: boolean;
}

interface Chunk {
  name: string;
  bytes: number;
  written_at: string;
  open: boolean;
}

interface Status {
  receiver?: { connections: number; events: number; duplicates: number; rejected: number; held_streams: number };
  files?: { stored_bytes: number };
}

export const ReceiverPage = () => <NodePage title={t.receiver} hint={t.receiverHint} view={Receiver} />;

function Receiver({ node }: AtNode) {
  const { category } = useAddress().query;
  return (
    <Loaded from={useResource<Status>(`/status${queryText({ node })}`)}>
      {({ receiver, files }) => (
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
          {!files && <Empty text={t.noReceiver} />}
          {files && (category ? <Chunks node={node} category={category} /> : <Categories node={node} />)}
        </>
      )}
    </Loaded>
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
    <Card
      title={t.chunks}
      hint={printable(category)}
      actions={<a href={linkTo("receiver", { node })}>← {t.categories}</a>}
    >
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
