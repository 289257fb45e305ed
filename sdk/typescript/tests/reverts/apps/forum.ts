// The commands that both versions of the counter benchmark share.
import { application, command, type Migration, s, type Table, table } from "seachange-sdk";

export const posts = table("posts", s.object({ author: s.string() }));
export const FirstUser = s.object({ name: s.string() });

/** `count` returns a user whose number of posts has changed. */
export function forum<User>(
  version: number,
  users: Table<User>,
  count: (user: User | undefined, change: number) => NoInfer<User>,
  migrations: Migration[],
) {
  const importPosts = command("import", {
    payload: s.array(s.object({ id: s.string(), author: s.string() })),
    run(_, rows) {
      for (const { id, author } of rows) posts.put(id, { author });
      for (const author of new Set(rows.map((row) => row.author))) users.put(author, count(users.get(author), 0));
    },
  });
  const toggle = command("toggle", {
    payload: s.object({ id: s.string(), author: s.string() }),
    run(_, { id, author }) {
      const exists = posts.get(id) !== undefined;
      if (exists) posts.delete(id);
      else posts.put(id, { author });
      const user = count(users.get(author), exists ? -1 : 1);
      users.put(author, user);
      return { user };
    },
  });
  return application({ name: "forum", version, commands: [importPosts, toggle], tables: [users, posts], migrations });
}
