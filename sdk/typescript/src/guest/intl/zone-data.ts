// Adds the named time zones to a module.
import { provideZones } from "./zone.js";
import zones from "./zones.json" with { type: "json" };

provideZones(zones);
