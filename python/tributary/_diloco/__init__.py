"""`tributary.DiLoCo`, and its learners that train at their own speed."""
