/** An error object of the C library. */
export interface ErrorFields {
  error: string;
  code: string;
  detail?: string;
  hint?: string;
  position?: number;
  constraint?: string;
}

/** A failed call. */
export class CairnError extends Error {
  override readonly name = "CairnError";
  /** The SQLSTATE, such as `23505`. */
  readonly code: string;
  readonly detail?: string;
  readonly hint?: string;
  readonly position?: number;
  readonly constraint?: string;

  constructor({ error, code, ...others }: ErrorFields) {
    super(error);
    this.code = code;
    Object.assign(this, others);
  }
}
