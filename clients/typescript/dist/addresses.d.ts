/** Returns base URLs without a trailing slash. Throws if an address is invalid, or would expose the token. */
export declare function parseAddresses(at: string | readonly string[], uses: {
    tls: boolean;
    token: boolean;
}): string[];
