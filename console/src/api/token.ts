/** The signed-in user's token. It exists only in this page's memory, so a reload signs the user out. */

let token: string | undefined;

export function currentToken(): string | undefined {
  return token;
}

export function setToken(value: string | undefined): void {
  token = value;
}
