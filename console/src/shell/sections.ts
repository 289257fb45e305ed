import { ArrowLeftRight, Boxes, Database, GitBranch, LayoutDashboard, Server, Shield, Waves } from "lucide-react";
import { ApplicationsSection } from "../pages/applications";
import { ChangesSection } from "../pages/changes";
import { DataSection } from "../pages/data";
import { MembersSection } from "../pages/members";
import { MigrationSection } from "../pages/migration";
import { OverviewSection } from "../pages/overview";
import { SecuritySection } from "../pages/security";
import { StreamsSection } from "../pages/streams";

/** The entries of the navigation. Each section routes the paths below its own. */
export const SECTIONS = [
  { path: "/", label: "Overview", Icon: LayoutDashboard, Section: OverviewSection },
  { path: "/changes", label: "Changes", Icon: GitBranch, Section: ChangesSection },
  { path: "/applications", label: "Applications", Icon: Boxes, Section: ApplicationsSection },
  { path: "/data", label: "Data", Icon: Database, Section: DataSection },
  { path: "/streams", label: "Streams and topics", Icon: Waves, Section: StreamsSection },
  { path: "/members", label: "Members", Icon: Server, Section: MembersSection },
  { path: "/migration", label: "Migration", Icon: ArrowLeftRight, Section: MigrationSection },
  { path: "/security", label: "Security", Icon: Shield, Section: SecuritySection },
];
