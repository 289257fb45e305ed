/** Rewords an audit record's frozen description to match the CLI's commands. */
export function describeAuditText(entry: string, what = ""): string {
  if (entry === "PlanSecurity") {
    return what.replace(/^take /, "allow ").replace(/^refuse plaintext/, "require TLS");
  }
  if (entry !== "ChangeAccess") {
    return what;
  }
  return what.startsWith("token ")
    ? `create ${what.replaceAll(", give ", ", grant ")}`
    : what
        .replace(/^give /, "grant ")
        .replace(/^take /, "revoke ")
        .replace(/^require none$/, "stop requiring credentials");
}
