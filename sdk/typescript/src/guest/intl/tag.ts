// Parses the language tags of English, in the syntax of Unicode Technical Standard 35.

/** The parts of a tag, in lower case. */
interface Tag {
  script: string | undefined;
  region: string | undefined;
  variants: string[];
  /** The values of the `-u-` extension by key. A key without a value has the empty string. */
  keywords: Map<string, string>;
  privateUse: string[];
}

const TAG =
  /^en(?:-([a-z]{4}))?(?:-([a-z]{2}|\d{3}))?((?:-(?:[a-z\d]{5,8}|\d[a-z\d]{3}))*)((?:-[a-wyz\d](?:-[a-z\d]{2,8})+)*)(?:-x((?:-[a-z\d]{1,8})+))?$/i;

const subtags = (text = "") => text.split("-").slice(1);

/** Returns `undefined` if the tag is malformed, or is that of another language. */
export function parseEnglish(locale: string): Tag | undefined {
  if (!TAG.test(locale)) return undefined;
  const [, script, region, variants, extensions, privateUse] = TAG.exec(locale.toLowerCase()) ?? [];
  const keywords = new Map<string, string>();
  const unicode = /-u((?:-\w{2,8})+)/.exec(extensions ?? "")?.[1] ?? "";
  for (const [, key = "", value = ""] of unicode.matchAll(/-(\w\w)\b((?:-\w{3,8})*)/g))
    if (!keywords.has(key)) keywords.set(key, value.slice(1));
  return { script, region, variants: subtags(variants), keywords, privateUse: subtags(privateUse) };
}
