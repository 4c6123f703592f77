// Recognizes built-in classes. `instanceof` would miss the objects of other realms, such as frames and test sandboxes.

/** Returns the name of a value's built-in class, such as `Map`, or else `Object`. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

export function isDate(value: unknown): value is Date {
  return kindOf(value) === "Date";
}

/** Returns whether a value can only mean bytes, unlike a `Float32Array`. */
export function isBytes(value: unknown): boolean {
  return ["Uint8Array", "Uint8ClampedArray", "DataView", "ArrayBuffer", "SharedArrayBuffer"].includes(kindOf(value));
}

/** Returns the bytes of a buffer or of any view, without copying them. */
export function bytesOf(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return isBytes(value) ? new Uint8Array(value as ArrayBuffer) : undefined;
}
