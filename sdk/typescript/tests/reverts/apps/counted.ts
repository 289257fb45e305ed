import { aggregate, convertGroups, migration, s, table } from "seachange-sdk";

import { FirstUser, forum, posts } from "./forum.js";

const before = table("users", FirstUser);
const after = table("users", s.object({ name: s.string(), posts: s.integer() }));

const addCounter = convertGroups({
  from: [before],
  to: [after],
  aggregates: { postCount: aggregate.count(posts, { by: ["author"] }) },
  up(group, { postCount }) {
    const user = group.row(before);
    if (user) group.put(after, group.id, { ...user, posts: postCount(group.id) });
  },
  down(group) {
    const user = group.row(after);
    if (user) group.put(before, group.id, { name: user.name });
  },
});

export default forum(2, after, (user, change) => ({ name: "name", posts: (user?.posts ?? 0) + change }), [
  migration("20270101000000_count_posts", addCounter),
]);
