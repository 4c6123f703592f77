/** The fields of an error or a notice, named as in PGlite and node-postgres. */
export interface Notice {
  message: string;
  /** The SQLSTATE, such as `23505`. */
  code: string;
  severity?: string;
  detail?: string;
  hint?: string;
  position?: string;
  where?: string;
  schema?: string;
  table?: string;
  column?: string;
  dataType?: string;
  constraint?: string;
}

/** A failed call. */
export class DatabaseError extends (Error as unknown as new (message: string) => Error & Notice) {
  override readonly name = "error";

  constructor(fields: Notice) {
    super(fields.message);
    Object.assign(this, fields);
  }
}

export function failure(code: string, message: string, hint?: string): DatabaseError {
  return new DatabaseError({ severity: "ERROR", code, message, hint });
}

/** Returns whether the platform has refused a write for lack of space. */
export function isFull(error: unknown): boolean {
  const { name, code } = error as { name?: string; code?: string };
  return name === "QuotaExceededError" || code === "ENOSPC" || code === "EDQUOT" || code === "53100";
}

/** Gives an exception of the platform's storage a SQLSTATE. */
export function storageError(error: unknown): DatabaseError {
  if (error instanceof DatabaseError) return error;
  if (isFull(error)) return failure("53100", "the disk or the storage quota is full");
  return failure("58030", `cannot access the database's files: ${String(error)}`);
}

/** Returns an error's fields in a form that `postMessage` preserves. */
export function fieldsOf(error: DatabaseError): Notice {
  return { ...error, message: error.message };
}

/** The end of a connection whose last request has not reached the database, so that it may be sent again. */
export class UnsentError extends DatabaseError {}
