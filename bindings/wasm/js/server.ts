// The interface between sessions and a database, which runs either on this thread or in a worker.

import type { DatabaseError } from "./error.js";

export type Bytes = Uint8Array<ArrayBuffer>;

/** The client's side of a connection. */
export interface Receiver {
  /** Takes whole messages. May be called from within `send`. */
  receive(bytes: Bytes): void;
  /** The connection has ended. `cause` is set if the whole database has stopped. */
  end(cause?: DatabaseError): void;
}

/** The server's side of a connection. */
export interface Channel {
  /** Copies the bytes before it returns. */
  send(bytes: Uint8Array): void;
  close(): void;
}

export interface BlockingChannel extends Channel {
  /** Runs the database for one time slice. Returns whether it has more to do. */
  poll(): boolean;
}

/** A database on this thread, for a client that cannot return to the event loop. */
export interface BlockingConnector {
  /** Fails unless the database is running. */
  connectBlocking(receiver: Receiver): BlockingChannel;
}

export type ExportFormat = "baked" | "archive";

/** What a session needs of a database. */
export interface Connector {
  /** Recovers the database first, if it has stopped. */
  connect(receiver: Receiver): Promise<Channel>;
  /** Keeps a Node.js process alive while the sum of the changes is positive. */
  countRequests?(change: 1 | -1): void;
}

export interface Server extends Connector {
  export(format: ExportFormat): Promise<Bytes>;
  close(): Promise<void>;
}
