// The migrations, oldest first. `seachange app migration` maintains this file.
import { type Migration } from "seachange-sdk";

export const migrations: Migration[] = [];
