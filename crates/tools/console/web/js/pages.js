// Maps addresses to pages.

import { brokerSettingsPage } from "./pages/broker-settings.js";
import { brokerPage } from "./pages/broker.js";
import { clientsPage } from "./pages/clients.js";
import { clusterPage } from "./pages/cluster.js";
import { connectorSettingsPage } from "./pages/connector-settings.js";
import { connectorPage } from "./pages/connector.js";
import { connectorsPage } from "./pages/connectors.js";
import { deleteRecordsPage } from "./pages/delete-records.js";
import { deleteSchemaPage } from "./pages/delete-schema.js";
import { deleteTopicPage } from "./pages/delete-topic.js";
import { groupPage } from "./pages/group.js";
import { groupsPage } from "./pages/groups.js";
import { messagePage } from "./pages/message.js";
import { messagesPage } from "./pages/messages.js";
import { mirrorsPage } from "./pages/mirrors.js";
import { movePage } from "./pages/move.js";
import { movesPage } from "./pages/moves.js";
import { newConnectorPage } from "./pages/new-connector.js";
import { newSchemaPage, newVersionPage } from "./pages/new-schema.js";
import { newTopicPage } from "./pages/new-topic.js";
import { partitionsPage } from "./pages/partitions.js";
import { producePage } from "./pages/produce.js";
import { quotasPage } from "./pages/quotas.js";
import { redrivePage } from "./pages/redrive.js";
import { resetPage } from "./pages/reset.js";
import { restorePage } from "./pages/restore.js";
import { rightsPage } from "./pages/rights.js";
import { schemasPage } from "./pages/schemas.js";
import { subjectPage } from "./pages/subject.js";
import { topicGroupsPage } from "./pages/topic-groups.js";
import { topicSettingsPage } from "./pages/topic-settings.js";
import { topicsPage } from "./pages/topics.js";
import { transactionsPage } from "./pages/transactions.js";
import { trashEntryPage } from "./pages/trash.js";
import { usersPage } from "./pages/users.js";

export const PAGES = [
  ["", clusterPage],
  ["brokers/:id", brokerPage],
  ["brokers/:id/settings", brokerSettingsPage],
  ["brokers/:id/move", movePage],
  ["topics", topicsPage],
  ["new-topic", newTopicPage],
  ["restore", restorePage],
  ["restore/:topic/:entry", trashEntryPage],
  ["topics/:topic", messagesPage],
  ["topics/:topic/messages/:partition/:offset", messagePage],
  ["topics/:topic/partitions", partitionsPage],
  ["topics/:topic/groups", topicGroupsPage],
  ["topics/:topic/settings", topicSettingsPage],
  ["topics/:topic/produce", producePage],
  ["topics/:topic/delete", deleteTopicPage],
  ["topics/:topic/delete-records", deleteRecordsPage],
  ["groups", groupsPage],
  ["groups/:group", groupPage],
  ["groups/:group/reset", resetPage],
  ["groups/:group/redrive", redrivePage],
  ["clients", clientsPage],
  ["transactions", transactionsPage],
  ["moves", movesPage],
  ["mirrors", mirrorsPage],
  ["mirrors/:mirror", mirrorsPage],
  ["schemas", schemasPage],
  ["new-schema", newSchemaPage],
  ["schemas/:subject", subjectPage],
  ["schemas/:subject/new", newVersionPage],
  ["schemas/:subject/delete", deleteSchemaPage],
  ["connect", connectorsPage],
  ["new-connector", newConnectorPage],
  ["connect/:connect/:connector", connectorPage],
  ["connect/:connect/:connector/settings", connectorSettingsPage],
  ["access", usersPage],
  ["access/rights", rightsPage],
  ["access/quotas", quotasPage],
];
