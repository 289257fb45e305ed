import { Failed, unless } from "./errors.js";
import * as wire from "./wire.js";
export const VERSION_HEADER = "Seachange-App-Version";
export class LayoutCheck {
    #cluster;
    #application;
    #table;
    #version;
    #shape;
    constructor(cluster, application, table, version) {
        this.#cluster = cluster;
        this.#application = application;
        this.#table = table;
        this.#version = version;
    }
    /** Fails if the feed follows another layout's table, and determines the shape that its documents must have. */
    async opened(exchange) {
        this.#shape = undefined;
        const version = this.#version;
        if (version === undefined || exchange.header(VERSION_HEADER.toLowerCase()))
            return;
        // Release 0.4.0 knows whether the layout still exists.
        const rows = `${wire.path("apps", this.#application, "tables", this.#table, "rows")}?limit=1`;
        await this.#cluster.get(rows, { [VERSION_HEADER]: `${version}` });
        const app = await this.#describe(`?version=${version}`);
        const table = versionIn(app, version)?.manifest.tables?.find(({ name }) => name === this.#table);
        if (!table)
            return;
        this.#shape = table.shape ?? 1;
        const active = app?.in_force ?? version;
        if (active > version && (await this.#isReplaced(version, active)))
            throw this.#unavailable();
    }
    check(shape) {
        if (this.#shape !== undefined && shape !== undefined && shape !== this.#shape)
            throw this.#unavailable();
    }
    /** Returns whether a move or a step of a later version fills the table. */
    async #isReplaced(version, active) {
        const moves = versionIn(await this.#describe(`?version=${active}`), active)?.moves ?? [];
        const later = moves.filter((move) => (move.since ?? active) > version);
        // A move of some fields also replaces its source.
        if (later.some((move) => move.to === this.#table || (move.from === this.#table && move.fields)))
            return true;
        const declared = await this.#describe("/internal-commands");
        const applied = new Map(Object.entries(declared?.applied_steps ?? {}));
        const steps = declared?.steps?.[active] ?? [];
        return steps.some((step) => Object.hasOwn(step.to, this.#table) && (applied.get(step.name) ?? active) > version);
    }
    #describe(suffix) {
        return unless("not_found", this.#cluster.get(wire.path("apps", this.#application) + suffix));
    }
    #unavailable() {
        const detail = `the layout that "${this.#table}" has in version ${String(this.#version)} is not available, because the node runs ` +
            "a release that does not convert feeds: update the client to the active version, or upgrade the node";
        const code = "unknown_table";
        return new Failed(code, detail, { code, status: 404, detail, reason: "layout_unavailable" });
    }
}
function versionIn(app, version) {
    return app?.versions.find((known) => known.manifest.version === version);
}
