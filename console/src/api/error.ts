import { isJsonObject, parseJson } from "./json";

/** A failed request. */
export class ApiError extends Error {
  constructor(
    /** The API's error code, or `unreachable` if no node responded. */
    readonly code: string,
    /** The HTTP status, or 0 if there was no response. */
    readonly status: number,
    message: string,
    /** All fields of the response's problem document. */
    readonly problem: Record<string, unknown> = {},
  ) {
    super(message);
  }

  /** Whether a write may have taken effect despite this error. */
  get isOutcomeUnknown(): boolean {
    return ["unreachable", "outcome_unknown", "timeout", "internal", "unrecognised"].includes(this.code);
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

export function hasCode(error: unknown, ...codes: string[]): error is ApiError {
  return error instanceof ApiError && codes.includes(error.code);
}

/** Converts an error response. A response that is not a problem document comes from a proxy. */
export function errorOfResponse(status: number, body: string): ApiError {
  let problem: unknown;
  try {
    problem = parseJson(body);
  } catch {
    problem = undefined;
  }
  if (isJsonObject(problem) && typeof problem.code === "string") {
    const message = [problem.detail, problem.title].find((text) => typeof text === "string");
    return new ApiError(problem.code, status, message ?? problem.code, problem);
  }
  const code = status >= 500 ? "unreachable" : "proxy_error";
  return new ApiError(code, status, `A proxy in front of the node responded with HTTP status ${status}.`);
}
