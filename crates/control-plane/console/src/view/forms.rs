//! Forms. `actions` reads those that change something.

use maud::{Markup, html};

use super::text;
use crate::context::RequestContext;
use crate::model::Backup;

/// A form for one operation of the API, with the ids that it is about. It posts to its own page.
pub(crate) fn change(
    context: &RequestContext<'_>,
    operation: &str,
    ids: &[(&str, &str)],
    fields: Markup,
) -> Markup {
    html! {
        form method="post" {
            @for (name, value) in [("token", context.session.form_token.text()), ("operation", operation)].iter().chain(ids) {
                input type="hidden" name=(name) value=(value);
            }
            fieldset.stack disabled[!context.session.viewer.may_change] { (fields) }
        }
    }
}

/// A folded form that deletes something once you have typed its name.
pub(crate) fn delete(
    context: &RequestContext<'_>,
    operation: &str,
    ids: &[(&str, &str)],
    name: &str,
    consequence: &str,
) -> Markup {
    html! {
        details #delete .card {
            summary { "Delete " (name) "…" }
            (change(context, operation, ids, html! {
                p { (consequence) }
                label { span { "Type " code { (name) } " to confirm" } input name="confirm" required autocomplete="off"; }
                button.danger { "Delete" }
            }))
        }
    }
}

/// A list of `(value, text)` to choose from.
pub(crate) fn select<'a>(
    label: &str,
    name: &str,
    chosen: &str,
    options: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Markup {
    html! {
        label {
            (label)
            select name=(name) { @for (value, text) in options { option value=(value) selected[value == chosen] { (text) } } }
        }
    }
}

/// The form for a cluster that is empty, or restored from a backup.
pub(crate) fn new_cluster(context: &RequestContext<'_>, backup: Option<&Backup>) -> Markup {
    let catalogue = context.catalogue();
    let Some(first) = catalogue.subnets.first() else {
        return html! { p { "Your account has no subnet. Ask the operator to add one to the region file." } };
    };
    // A cluster takes one subnet in each zone, all from one VPC.
    let suggested = |zone: &str| {
        catalogue.subnets.iter().find(|it| it.vpc_id == first.vpc_id && it.zone == zone)
    };
    let kinds =
        catalogue.kinds.iter().filter(|(_, mode)| backup.is_none_or(|backup| backup.mode == *mode));
    let fields = html! {
        label { "Name (optional)" input name="name" maxlength="256" autocomplete="off"; }
        label {
            "HSM type"
            select name="kind" {
                @for (hsm_type, mode) in kinds { option value={ (hsm_type) " " (mode) } { (text::kind(hsm_type, mode)) } }
            }
        }
        fieldset {
            legend { "Zones that may hold HSMs" }
            @for subnet in &catalogue.subnets {
                label.choice {
                    input type="checkbox" name="subnet" value=(subnet.id)
                        checked[suggested(&subnet.zone).is_some_and(|it| it.id == subnet.id)];
                    (subnet.zone) " " small { (subnet.id) }
                }
            }
        }
        button.primary { @if backup.is_some() { "Restore into a new cluster" } @else { "Create cluster" } }
    };
    change(
        context,
        "CreateCluster",
        backup.map(|backup| ("backup", backup.id.as_str())).as_slice(),
        fields,
    )
}
