//! The report as one page without scripts or outside files. Labels and login names come from strangers, so all text
//! goes through [`escape`].

use serde_json::Value;

use super::{ComplianceReport, ReportSection};

const STYLE: &str = include_str!("report.css");

pub(super) fn page(
    ComplianceReport { cluster_id, from, until, inventory_time, scope, sections }: &ComplianceReport,
) -> String {
    let cluster = escape(cluster_id);
    let inventory = inventory_time.as_deref().unwrap_or("none");
    let link = |ReportSection { id, title, rows, .. }: &ReportSection| {
        format!("<li><a href=\"#{id}\">{title}</a> ({})</li>", rows.len())
    };
    let contents: String = sections.iter().map(link).collect();
    let tables: String = sections.iter().map(section).collect();
    format!(
        r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Key management report: {cluster}</title>
<style>{STYLE}</style>
<h1>Key management report</h1>
<dl><dt>Cluster<dd>{cluster}<dt>Period<dd>{from} until {until}<dt>Inventory<dd>{inventory}</dl>
<p>{scope} Requirement numbers refer to PCI DSS 4.0.1 and 45 CFR. Times are UTC.</p>
<nav><ol>{contents}</ol></nav>
{tables}</html>"#
    )
}

fn section(ReportSection { id, title, requirements, note, rows }: &ReportSection) -> String {
    let mut html = format!(
        "<h2 id=\"{id}\">{title} <small>{requirements}</small></h2>\n<p class=\"note\">{}</p>\n",
        escape(note)
    );
    let Some(Value::Object(first)) = rows.first() else { return html + "<p>None.</p>\n" };
    html += "<table><thead><tr>";
    html.extend(first.keys().map(|column| format!("<th>{}", column.replace('_', " "))));
    html += "<tbody>\n";
    for row in rows.iter().filter_map(Value::as_object) {
        let needs_attention =
            row.contains_key("gap") || row.get("in_place") == Some(&Value::Bool(false));
        html += if needs_attention { "<tr class=\"attention\">" } else { "<tr>" };
        html.extend(
            row.iter()
                .map(|(column, value)| format!("<td class=\"{column}\">{}", escape(&text(value)))),
        );
        html += "\n";
    }
    html + "</table>\n"
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "–".into(),
        Value::Bool(yes) => if *yes { "yes" } else { "no" }.into(),
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(text).collect::<Vec<_>>().join(", "),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

fn escape(text: &str) -> String {
    strongroom_files::escape::line(text).replace('&', "&amp;").replace('<', "&lt;")
}
