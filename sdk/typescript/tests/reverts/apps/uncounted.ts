import { table } from "seachange-sdk";

import { FirstUser, forum } from "./forum.js";

export default forum(1, table("users", FirstUser), () => ({ name: "name" }), []);
